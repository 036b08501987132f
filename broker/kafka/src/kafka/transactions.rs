//! A producer's requests to its transaction coordinator (KIP-98, KIP-360, KIP-890): InitProducerId,
//! AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.

use super::topic_key::{partition_number, read_topic_partitions};
use super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use super::{Kafka, errors};
use crate::error::BrokerError;
use crate::service::{AddPartitionsError, Outcome, ProducerEpoch, Protocol};

const NO_PRODUCER: ProducerEpoch = ProducerEpoch { id: -1, epoch: -1 };

/// The first versions that know `PRODUCER_FENCED`.
const INIT_FENCED_VERSION: i16 = 4;
const FENCED_VERSION: i16 = 2;
/// The first version of EndTxn that belongs to TV2.
const END_TV2_VERSION: i16 = 5;

pub(super) fn read_producer(body: &mut Reader) -> Result<ProducerEpoch, ProtocolError> {
    Ok(ProducerEpoch { id: body.i64()?, epoch: body.i16()? })
}

/// An error code for each partition, by topic.
pub(super) struct PartitionCodes(pub(super) Vec<(String, Vec<(i32, i16)>)>);

impl PartitionCodes {
    pub(super) fn write(&self, out: &mut Writer) {
        out.list(&self.0, |out, (topic, partitions)| {
            out.string(topic);
            out.list(partitions, |out, (index, code)| {
                out.i32(*index);
                out.i16(*code);
                out.tags();
            });
            out.tags();
        });
    }
}

struct InitRequest {
    transactional_id: Option<String>,
    timeout_ms: i32,
    current: ProducerEpoch,
}

impl InitRequest {
    fn read(version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self {
            transactional_id: body.nullable_string()?,
            timeout_ms: body.i32()?,
            current: if version >= 3 { read_producer(body)? } else { NO_PRODUCER },
        })
    }
}

/// The start of every other request.
struct TransactionHeader {
    transactional_id: String,
    producer: ProducerEpoch,
}

impl TransactionHeader {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self { transactional_id: body.string()?, producer: read_producer(body)? })
    }
}

/// The response to InitProducerId and EndTxn: the producer for the next transaction, or a code.
struct ProducerResponse(Result<ProducerEpoch, i16>);

impl ProducerResponse {
    fn write(&self, has_producer: bool, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        out.i16(self.0.err().unwrap_or(errors::NONE));
        if has_producer {
            let producer = self.0.unwrap_or(NO_PRODUCER);
            out.i64(producer.id);
            out.i16(producer.epoch);
        }
    }
}

impl Kafka {
    pub(super) async fn init_producer_id(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let InitRequest { transactional_id, timeout_ms, current } =
            InitRequest::read(version, body)?;
        let producer = match transactional_id {
            None => self.new_idempotent_producer().await,
            Some(_) if (current.id == NO_PRODUCER.id) != (current.epoch == NO_PRODUCER.epoch) => {
                Err(errors::INVALID_REQUEST)
            }
            Some(name) => {
                let timeout_ms = u32::try_from(timeout_ms).unwrap_or(0);
                let current = Some(current).filter(|it| *it != NO_PRODUCER);
                let transactions = self.service.transactions();
                transactions
                    .initialize_transactional_id(&self.caller, &name, timeout_ms, current)
                    .await
                    .map_err(|it| errors::code_for_transaction(&it, version >= INIT_FENCED_VERSION))
            }
        };
        ProducerResponse(producer).write(true, out);
        Ok(())
    }

    /// An idempotent producer always gets a new ID, even if it sends its previous one.
    async fn new_idempotent_producer(&self) -> Result<ProducerEpoch, i16> {
        match self.service.produce().allocate_kafka_producer_id(&self.caller).await {
            Ok(id) => Ok(ProducerEpoch { id, epoch: 0 }),
            Err(BrokerError::NotAllowed { .. } | BrokerError::NotAuthenticated { .. }) => {
                Err(errors::CLUSTER_AUTHORIZATION_FAILED)
            }
            Err(error) => Err(errors::code_for_group(&error)),
        }
    }

    pub(super) async fn add_partitions_to_txn(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let TransactionHeader { transactional_id, producer } = TransactionHeader::read(body)?;
        let topics = body.list(read_topic_partitions)?;
        let partitions: Vec<(&str, u32)> = topics
            .iter()
            .flat_map(|(topic, all)| all.iter().map(|it| (topic.as_str(), partition_number(*it))))
            .collect();
        let transactions = self.service.transactions();
        let added = transactions
            .add_partitions(&self.caller, &transactional_id, producer, &partitions)
            .await;
        let code_at = |position: usize| match &added {
            Ok(()) => errors::NONE,
            Err(AddPartitionsError::Transaction(error)) => {
                errors::code_for_transaction(error, version >= FENCED_VERSION)
            }
            Err(AddPartitionsError::Partitions(all)) => match &all[position] {
                // Clients do not expect the code for "not the leader" here.
                Some(error) if error.is_retriable() => errors::COORDINATOR_NOT_AVAILABLE,
                Some(error) => errors::code_for(error),
                None => errors::OPERATION_NOT_ATTEMPTED,
            },
        };
        let mut codes = (0..partitions.len()).map(code_at);
        let with_codes = |(topic, all): (String, Vec<i32>)| {
            (topic, all.into_iter().zip(codes.by_ref()).collect())
        };
        let response = PartitionCodes(topics.into_iter().map(with_codes).collect());
        out.i32(THROTTLE_TIME_MS);
        response.write(out);
        Ok(())
    }

    pub(super) async fn add_offsets_to_txn(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let TransactionHeader { transactional_id, producer } = TransactionHeader::read(body)?;
        let group = body.string()?;
        let added = self.service.transactions().add_offsets(
            &self.caller,
            &transactional_id,
            producer,
            &group,
        );
        let error_code = match added.await {
            Ok(Ok(())) => errors::NONE,
            Ok(Err(error)) => errors::code_for_group(&error),
            Err(error) => errors::code_for_transaction(&error, version >= FENCED_VERSION),
        };
        out.i32(THROTTLE_TIME_MS);
        out.i16(error_code);
        Ok(())
    }

    pub(super) async fn end_txn(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let TransactionHeader { transactional_id, producer } = TransactionHeader::read(body)?;
        let outcome = Outcome::from_is_commit(body.boolean()?);
        let protocol = if version >= END_TV2_VERSION { Protocol::Tv2 } else { Protocol::Tv1 };
        let transactions = self.service.transactions();
        let next = transactions
            .end_kafka_transaction(&self.caller, &transactional_id, producer, outcome, protocol)
            .await
            .map_err(|error| errors::code_for_transaction(&error, version >= FENCED_VERSION));
        ProducerResponse(next).write(protocol == Protocol::Tv2, out);
        Ok(())
    }
}
