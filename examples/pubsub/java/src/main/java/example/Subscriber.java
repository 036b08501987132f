package example;

import static java.util.concurrent.TimeUnit.SECONDS;

import highwater.pubsub.v1.*;
import io.grpc.*;
import java.util.Set;

/** Prints and acknowledges the events of a named subscription. */
public class Subscriber {
  static final Set<Status.Code> TRANSIENT =
      Set.of(Status.Code.UNAVAILABLE, Status.Code.INTERNAL, Status.Code.UNKNOWN);

  public static void main(String[] args) throws InterruptedException, StatusException {
    if (args.length != 3) {
      throw new IllegalArgumentException("usage: Subscriber ADDRESS TOPIC SUBSCRIPTION");
    }
    // Pings detect a frozen node. Those without calls also end a handshake that it never answers.
    var channel =
        Grpc.newChannelBuilder(args[0], InsecureChannelCredentials.create())
            .keepAliveTime(10, SECONDS)
            .keepAliveTimeout(5, SECONDS)
            .keepAliveWithoutCalls(true)
            .maxInboundMessageSize(24 << 20)
            .build();
    var open = Open.newBuilder().setTopic(args[1]).setSubscription(args[2]).setOrdered(true);
    while (true) {
      try {
        subscribe(channel, open.build());
      } catch (StatusException e) {
        if (!TRANSIENT.contains(e.getStatus().getCode())) {
          throw e;
        }
        System.err.println("reconnecting: " + e.getMessage());
      }
      SECONDS.sleep(1);
    }
  }

  /** Handles events until the stream ends. */
  static void subscribe(Channel channel, Open open) throws InterruptedException, StatusException {
    var stream = PubSubServiceGrpc.newBlockingV2Stub(channel).subscribe();
    stream.write(SubscribeRequest.newBuilder().setOpen(open).build());
    while (stream.hasNext()) {
      for (var delivery : stream.read().getDeliveriesList()) {
        var key = delivery.getEvent().getKey().toStringUtf8();
        var value = delivery.getEvent().getValue().toStringUtf8();
        System.out.println(key + " " + value);
        var done =
            Settlement.newBuilder()
                .setReceipt(delivery.getReceipt())
                .setOutcome(Outcome.OUTCOME_ACKNOWLEDGE);
        stream.write(SubscribeRequest.newBuilder().addSettlements(done).build());
      }
    }
  }
}
