# The shop's invoice service. The build context is the repository's root.
ARG PYTHON_IMAGE=python:3.15-slim-trixie

FROM ${PYTHON_IMAGE} AS builder
WORKDIR /src
COPY proto/protos proto/protos
COPY client/python client/python
RUN pip install --no-cache-dir --target /app ./client/python
COPY examples/shop/invoices/invoices.py /app/

FROM ${PYTHON_IMAGE}
COPY --from=builder /app /app

# Settings of the invoices image; scripts/offline-image reads them up to the next empty line.
USER 10001:10001
CMD ["python3", "/app/invoices.py"]
