package example;

import static io.grpc.Status.Code.*;
import static java.util.concurrent.TimeUnit.MINUTES;
import static java.util.concurrent.TimeUnit.SECONDS;

import com.google.protobuf.ByteString;
import highwater.pubsub.v1.*;
import io.grpc.*;
import java.nio.charset.StandardCharsets;
import java.util.*;

/** Publishes each line of its input as an event, and prints the event's position. */
public class Publisher {
  // A proxy can report a lost node with any of these codes.
  static final Set<Status.Code> TRANSIENT = Set.of(UNAVAILABLE, CANCELLED, INTERNAL, UNKNOWN);

  public static void main(String[] args) throws InterruptedException {
    if (args.length != 3) {
      throw new IllegalArgumentException("usage: Publisher ADDRESS TOPIC KEY");
    }
    // Pings detect a frozen node. Those without calls also end a handshake that it never answers.
    var channel =
        Grpc.newChannelBuilder(args[0], InsecureChannelCredentials.create())
            .keepAliveTime(10, SECONDS)
            .keepAliveTimeout(5, SECONDS)
            .keepAliveWithoutCalls(true)
            .build();
    var key = ByteString.copyFromUtf8(args[2]);
    var lines = new Scanner(System.in, StandardCharsets.UTF_8);
    while (lines.hasNextLine()) {
      var value = ByteString.copyFromUtf8(lines.nextLine());
      var event = Event.newBuilder().setKey(key).setValue(value).build();
      var position = publish(channel, args[1], event);
      System.out.println(position.getPartition() + ":" + position.getOffset());
    }
    channel.shutdown();
  }

  /** Retries for two minutes. The idempotency key keeps a retry from storing the event twice. */
  static Position publish(Channel channel, String topic, Event event) throws InterruptedException {
    var request =
        PublishRequest.newBuilder()
            .setTopic(topic)
            .addEvents(event)
            .setIdempotencyKey(UUID.randomUUID().toString())
            .build();
    var stub = PubSubServiceGrpc.newBlockingStub(channel).withDeadlineAfter(2, MINUTES);
    while (true) {
      try {
        return stub.publish(request).getPositions(0);
      } catch (StatusRuntimeException e) {
        if (!TRANSIENT.contains(e.getStatus().getCode())) {
          throw e;
        }
        System.err.println("retrying: " + e.getMessage());
        SECONDS.sleep(1);
      }
    }
  }
}
