# The shop's shipping service. The build context is the repository's root.
ARG NODE_IMAGE=node:26-trixie-slim

FROM ${NODE_IMAGE} AS builder
WORKDIR /src
COPY proto/protos proto/protos
COPY client/typescript client/typescript
RUN cd client/typescript && npm ci --ignore-scripts && npm run build
COPY examples/shop/shipping examples/shop/shipping
RUN examples/shop/shipping/build /app

FROM ${NODE_IMAGE}
COPY --from=builder /app /app

# Settings of the shipping image; scripts/offline-image reads them up to the next empty line.
USER 10001:10001
CMD ["node", "/app/shipping.mjs"]
