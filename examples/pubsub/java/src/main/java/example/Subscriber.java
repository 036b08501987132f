package example;

import static highwater.pubsub.v1.Outcome.*;
import static io.grpc.Status.Code.*;
import static java.util.concurrent.TimeUnit.SECONDS;

import highwater.pubsub.v1.*;
import io.grpc.*;
import java.util.*;
import java.util.concurrent.*;

/** Prints and acknowledges the events of a named subscription. */
public class Subscriber {
  static final Set<Status.Code> TRANSIENT = Set.of(UNAVAILABLE, CANCELLED, INTERNAL, UNKNOWN);
  /** The outcome for each receipt, until the broker reports it as settled or lost. */
  static final Map<String, Outcome> held = new ConcurrentHashMap<>();

  public static void main(String[] args) throws Exception {
    if (args.length != 3) {
      throw new IllegalArgumentException("usage: Subscriber ADDRESS TOPIC SUBSCRIPTION");
    }
    var open = Open.newBuilder().setTopic(args[1]).setSubscription(args[2]).setOrdered(true);
    open.setInFlightMax(10).setAckDeadlineMs(30_000);
    open.setClientName("java-" + ProcessHandle.current().pid());
    while (true) {
      try {
        subscribe(args[0], open.build());
      } catch (StatusException | TimeoutException e) {
        if (!TRANSIENT.contains(Status.fromThrowable(e).getCode())) throw e;
        System.err.println("reconnecting: " + e);
      }
      SECONDS.sleep(1);
    }
  }

  /** Handles events until the stream ends. A separate thread runs the handlers. */
  static void subscribe(String address, Open open) throws Exception {
    var channel = Grpc.newChannelBuilder(address, InsecureChannelCredentials.create()).build();
    var stub = PubSubServiceGrpc.newBlockingV2Stub(channel).withMaxInboundMessageSize(24 << 20);
    var stream = stub.subscribe();
    var handlers = Executors.newSingleThreadExecutor();
    try {
      var first = SubscribeRequest.newBuilder().setOpen(open);
      held.forEach((receipt, outcome) -> first.addSettlements(settlement(receipt, outcome)));
      stream.write(first.build(), 10, SECONDS);
      // A live node responds every 2 s.
      for (SubscribeResponse response; (response = stream.read(10, SECONDS)) != null; ) {
        response.getSettledList().forEach(held::remove);
        response.getLostList().forEach(held::remove);
        for (var delivery : response.getDeliveriesList()) {
          var receipt = delivery.getReceipt();
          held.put(receipt, OUTCOME_POSTPONE);
          handlers.execute(() -> {
            if (handlers.isShutdown() || !held.containsKey(receipt)) return;
            var key = delivery.getEvent().getKey().toStringUtf8();
            System.out.println(key + " " + delivery.getEvent().getValue().toStringUtf8());
            held.put(receipt, OUTCOME_ACKNOWLEDGE);
            var done = settlement(receipt, OUTCOME_ACKNOWLEDGE);
            try {
              stream.write(SubscribeRequest.newBuilder().addSettlements(done).build());
            } catch (InterruptedException | StatusException e) {
              // The stream has ended. The next one sends the acknowledgement.
            }
          });
        }
      }
    } finally {
      handlers.shutdown();
      channel.shutdownNow(); // The next connection may reach another node.
      handlers.awaitTermination(Long.MAX_VALUE, SECONDS);
    }
  }

  static Settlement settlement(String receipt, Outcome outcome) {
    return Settlement.newBuilder().setReceipt(receipt).setOutcome(outcome).build();
  }
}
