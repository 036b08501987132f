//! The fake cluster's produce and subscribe streams, including their injected faults.
#![expect(clippy::disallowed_methods, reason = "the fake cluster uses real tasks and time")]

use std::collections::BTreeMap;

use highwater_proto::batch::BatchHeader;
use highwater_proto::v1;
use highwater_proto::v1::consumer_service_server::ConsumerService;
use highwater_proto::v1::position::At;
use highwater_proto::v1::produce_stream_request::Message as ProduceMessage;
use highwater_proto::v1::produce_stream_response::Message as ProduceReply;
use highwater_proto::v1::producer_service_server::ProducerService;
use highwater_proto::v1::subscribe_request::Message as SubscribeMessage;
use highwater_proto::v1::subscribe_response::Message as SubscribeReply;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::fake::{ConsumeFault, Node, ProduceFault, detail};

type ResponseStream<T> = UnboundedReceiverStream<Result<T, Status>>;

#[tonic::async_trait]
impl ProducerService for Node {
    async fn produce(
        &self,
        _: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    type ProduceStreamStream = ResponseStream<v1::ProduceStreamResponse>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let (responses, outbound) = mpsc::unbounded_channel();
        let node = self.clone();
        tokio::spawn(async move {
            node.fake.world.lock().open_produce_streams += 1;
            let ended = node.receive_batches(request.into_inner(), &responses).await;
            node.fake.world.lock().open_produce_streams -= 1;
            if let Err(status) = ended {
                _ = responses.send(Err(status));
            }
        });
        Ok(Response::new(UnboundedReceiverStream::new(outbound)))
    }
}

impl Node {
    async fn receive_batches(
        &self,
        mut requests: Streaming<v1::ProduceStreamRequest>,
        responses: &mpsc::UnboundedSender<Result<v1::ProduceStreamResponse, Status>>,
    ) -> Result<(), Status> {
        let respond = |response| {
            _ = responses.send(Ok(v1::ProduceStreamResponse { message: Some(response) }));
        };
        let mut later = None;
        while let Some(request) = requests.next().await {
            while self.fake.world.lock().stalled_node == Some(self.index) {
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
            match request?.message {
                Some(ProduceMessage::Init(init)) => {
                    let mut world = self.fake.world.lock();
                    let mut producer_id = init.producer_id;
                    if init.idempotent && producer_id == 0 {
                        producer_id = world.next_producer_id;
                        world.next_producer_id += 1;
                    }
                    respond(ProduceReply::Initialized(v1::ProduceInitialized {
                        producer_id,
                        batch_bytes_max: 4 << 20,
                        ..Default::default()
                    }));
                }
                Some(ProduceMessage::Batch(batch)) => {
                    let request_id = batch.request_id;
                    let response = self.receive_batch(batch)?;
                    let first_later = later.take();
                    match response {
                        BatchOutcome::Respond(response) => respond(response),
                        BatchOutcome::RespondLater(response) => later = Some(response),
                        BatchOutcome::NoResponse => {}
                        BatchOutcome::Reject(error) => {
                            let error = Some(error);
                            respond(ProduceReply::Failure(v1::ProduceFailure {
                                request_id,
                                error,
                            }));
                        }
                    }
                    if let Some(response) = first_later {
                        respond(response);
                    }
                }
                None => {}
            }
        }
        Ok(())
    }

    fn receive_batch(&self, batch: v1::ProduceBatch) -> Result<BatchOutcome, Status> {
        let mut world = self.fake.world.lock();
        let header = BatchHeader::read(&batch.batch).unwrap();
        world.arrivals.push((batch.partition, header.base_sequence));
        let partition = batch.partition as usize;
        if batch.topic_id != world.topic_id {
            return Ok(BatchOutcome::Reject(detail("TOPIC_ID_MISMATCH", false, false)));
        }
        if world.logs[partition].leader != self.index {
            return Ok(BatchOutcome::Reject(world.not_leader(partition)));
        }
        let fault = world.produce_faults.pop_front().flatten();
        match fault {
            Some(ProduceFault::BreakBeforeWrite) => return Err(Status::unavailable("broken")),
            Some(ProduceFault::UnknownWithoutWrite) => {
                return Ok(BatchOutcome::Reject(detail("OUTCOME_UNKNOWN", true, true)));
            }
            Some(ProduceFault::Overloaded) => {
                return Ok(BatchOutcome::Reject(detail("OVERLOADED", true, false)));
            }
            Some(ProduceFault::Invalid) => {
                return Ok(BatchOutcome::Reject(detail("INVALID_BATCH", false, false)));
            }
            _ => {}
        }
        let epoch = world.logs[partition].epoch;
        let (base_offset, duplicate) = match world.logs[partition].append(&batch.batch) {
            Ok(appended) => appended,
            Err(error) => return Ok(BatchOutcome::Reject(error)),
        };
        drop(world);
        self.fake.changed.notify_waiters();
        let ack = ProduceReply::Ack(v1::ProduceAck {
            request_id: batch.request_id,
            topic: batch.topic,
            partition: batch.partition,
            base_offset,
            record_count: header.offset_span(),
            leader_epoch: epoch,
            duplicate,
            reached: batch.acks,
            append_time_ms: 1,
            throttled_ms: 0,
        });
        match fault {
            Some(ProduceFault::BreakAfterWrite) => Err(Status::unavailable("broken")),
            Some(ProduceFault::WriteThenUnknown) => {
                Ok(BatchOutcome::Reject(detail("OUTCOME_UNKNOWN", true, true)))
            }
            Some(ProduceFault::DropResponse) => Ok(BatchOutcome::NoResponse),
            Some(ProduceFault::DelayResponse) => Ok(BatchOutcome::RespondLater(ack)),
            _ => Ok(BatchOutcome::Respond(ack)),
        }
    }
}

/// How to respond to a batch.
enum BatchOutcome {
    Respond(ProduceReply),
    RespondLater(ProduceReply),
    Reject(v1::ErrorDetail),
    NoResponse,
}

#[tonic::async_trait]
impl ConsumerService for Node {
    async fn fetch(
        &self,
        _: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    type SubscribeStream = ResponseStream<v1::SubscribeResponse>;

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let (responses, outbound) = mpsc::unbounded_channel();
        let node = self.clone();
        tokio::spawn(async move {
            node.fake.world.lock().open_subscriptions += 1;
            let ended = tokio::select! {
                ended = node.send_batches(request.into_inner(), &responses) => ended,
                () = responses.closed() => Ok(()),
            };
            node.fake.world.lock().open_subscriptions -= 1;
            if let Err(status) = ended {
                _ = responses.send(Err(status));
            }
        });
        Ok(Response::new(UnboundedReceiverStream::new(outbound)))
    }
}

impl Node {
    async fn send_batches(
        &self,
        mut requests: Streaming<v1::SubscribeRequest>,
        responses: &mpsc::UnboundedSender<Result<v1::SubscribeResponse, Status>>,
    ) -> Result<(), Status> {
        let respond = |response| {
            _ = responses.send(Ok(v1::SubscribeResponse { message: Some(response) }));
        };
        let mut credit = 0i64;
        let mut cursors: BTreeMap<usize, i64> = BTreeMap::new();
        let heartbeat = self.fake.world.lock().heartbeat;
        loop {
            let changed = self.fake.changed.notified();
            while credit > 0 {
                match self.next_message(&mut cursors) {
                    StreamAction::Respond(response, bytes) => {
                        credit -= bytes;
                        respond(response);
                    }
                    StreamAction::Idle => break,
                    StreamAction::Break => return Err(Status::unavailable("broken")),
                    StreamAction::Silence => std::future::pending().await,
                }
            }
            tokio::select! {
                request = requests.next() => match request {
                    None => return Ok(()),
                    Some(request) => match request?.message {
                        Some(SubscribeMessage::Init(init)) => {
                            credit += i64::try_from(init.credit.unwrap().bytes).unwrap();
                            for requested in init.partitions {
                                respond(self.assign(&mut cursors, &requested));
                            }
                        }
                        Some(SubscribeMessage::Credit(more)) => {
                            credit += i64::try_from(more.bytes).unwrap();
                        }
                        Some(SubscribeMessage::Seek(requested)) => respond(self.assign(&mut cursors, &requested)),
                        _ => {}
                    },
                },
                () = changed => {}
                () = tokio::time::sleep(heartbeat) => {
                    respond(SubscribeReply::Heartbeat(v1::Heartbeat {}));
                }
            }
        }
    }

    fn assign(
        &self,
        cursors: &mut BTreeMap<usize, i64>,
        requested: &v1::SubscribePartition,
    ) -> SubscribeReply {
        let world = self.fake.world.lock();
        let number = requested.partition as usize;
        let log = &world.logs[number];
        let (topic, partition) = (requested.topic.clone(), requested.partition);
        if requested.topic_id != world.topic_id {
            let error = Some(detail("TOPIC_ID_MISMATCH", false, false));
            return SubscribeReply::Revoked(v1::Revoked { topic, partition, error });
        }
        if log.leader != self.index {
            let leader_node_id = log.leader as u64 + 1;
            let leader_address = world.addresses[log.leader].to_string();
            return SubscribeReply::Redirect(v1::Redirect {
                topic,
                partition,
                leader_node_id,
                leader_address,
                to_replica: false,
            });
        }
        let offset = match requested.position.unwrap().at.unwrap() {
            At::Offset(offset) => offset,
            At::Start(_) => log.start,
            At::End(_) => log.next,
            At::TimestampMs(_) => log.start + 1,
        };
        if offset < log.start || offset > log.next {
            let error = Some(detail("OFFSET_OUT_OF_RANGE", false, false));
            return SubscribeReply::Revoked(v1::Revoked { topic, partition, error });
        }
        cursors.insert(number, offset);
        SubscribeReply::Assigned(v1::Assigned {
            topic,
            partition,
            offset,
            high_watermark: log.next,
            log_start_offset: log.start,
            ..Default::default()
        })
    }

    /// Returns the next message for any partition, and its cost in credit.
    fn next_message(&self, cursors: &mut BTreeMap<usize, i64>) -> StreamAction {
        let mut world = self.fake.world.lock();
        for (number, cursor) in cursors.clone() {
            let topic = crate::fake::TOPIC.to_owned();
            let partition = u32::try_from(number).unwrap();
            if world.logs[number].leader != self.index {
                cursors.remove(&number);
                let leader = world.logs[number].leader;
                let leader_address = world.addresses[leader].to_string();
                let leader_node_id = leader as u64 + 1;
                let redirect = v1::Redirect {
                    topic,
                    partition,
                    leader_node_id,
                    leader_address,
                    to_replica: false,
                };
                return StreamAction::Respond(SubscribeReply::Redirect(redirect), 0);
            }
            let log = &world.logs[number];
            let Some((base, _)) = log.batches.range(..=cursor).next_back() else { continue };
            if cursor >= log.next {
                continue;
            }
            let mut batches: Vec<_> =
                log.batches.range(base..).take(2).map(|(_, batch)| batch.clone()).collect();
            let (high_watermark, end) = (log.next, batches.last().unwrap());
            let end = BatchHeader::read(end).unwrap();
            let next_offset = end.base_offset + i64::from(end.offset_span());
            match world.consume_faults.pop_front().flatten() {
                None => {}
                Some(ConsumeFault::Break) => return StreamAction::Break,
                Some(ConsumeFault::StopSending) => return StreamAction::Silence,
                Some(ConsumeFault::SkipBatch) => _ = batches.remove(0),
                Some(ConsumeFault::RedirectWithoutTarget) => {
                    cursors.remove(&number);
                    let redirect = v1::Redirect { topic, partition, ..Default::default() };
                    return StreamAction::Respond(SubscribeReply::Redirect(redirect), 0);
                }
                Some(ConsumeFault::RevokeRetriably) => {
                    cursors.remove(&number);
                    let error = Some(detail("QUARANTINED", true, false));
                    let revoked = v1::Revoked { topic, partition, error };
                    return StreamAction::Respond(SubscribeReply::Revoked(revoked), 0);
                }
            }
            cursors.insert(number, next_offset);
            let bytes: usize = batches.iter().map(|batch| batch.len()).sum();
            world.sent_bytes += bytes;
            let message = v1::FetchedBatch {
                topic,
                partition,
                batches,
                next_offset,
                high_watermark,
                ..Default::default()
            };
            return StreamAction::Respond(
                SubscribeReply::Batch(message),
                i64::try_from(bytes).unwrap(),
            );
        }
        StreamAction::Idle
    }
}

/// The next action on a subscribe stream.
enum StreamAction {
    Respond(SubscribeReply, i64),
    Idle,
    Break,
    Silence,
}
