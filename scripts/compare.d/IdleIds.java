import java.io.BufferedInputStream;
import java.io.BufferedOutputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.message.FindCoordinatorRequestData;
import org.apache.kafka.common.message.InitProducerIdRequestData;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.FindCoordinatorRequest;
import org.apache.kafka.common.requests.FindCoordinatorRequest.CoordinatorType;
import org.apache.kafka.common.requests.InitProducerIdRequest;
import org.apache.kafka.common.requests.InitProducerIdResponse;
import org.apache.kafka.common.requests.RequestHeader;

/**
 * Initializes transactional IDs on a single node, named as Flink names them: the prefix, the subtask
 * and the checkpoint. A producer for each would take an hour, so it pipelines the requests itself.
 *
 * <p>Arguments: the node's address, the prefix, the number of IDs, and the epoch that each must get.
 */
public final class IdleIds {
    private static final int SUBTASKS = 10;
    private static final int CONNECTIONS = 128;
    private static final int IN_FLIGHT_MAX = 32;
    /** Versions without tagged fields, whose response header is only the correlation ID. */
    private static final short VERSION = 1;
    private static final Duration TRANSACTION_TIMEOUT = Duration.ofHours(1);
    private static final Duration RESPONSE_TIMEOUT = Duration.ofMinutes(1);
    private static final Duration BACKOFF = Duration.ofMillis(100);
    private static final int RETRIES_MAX = 1200;

    private final DataInputStream input;
    private final OutputStream output;

    private IdleIds(Socket socket) throws IOException {
        socket.setSoTimeout((int) RESPONSE_TIMEOUT.toMillis());
        socket.setTcpNoDelay(true);
        input = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
        output = new BufferedOutputStream(socket.getOutputStream());
    }

    public static void main(String[] args) throws Exception {
        String[] address = args[0].split(":");
        int count = Integer.parseInt(args[2]);
        // Encoded before connecting: the node closes a connection that stays silent while Java loads classes.
        byte[] findCoordinator = encode(new FindCoordinatorRequest.Builder(
            new FindCoordinatorRequestData().setKeyType(CoordinatorType.TRANSACTION.id()).setKey(args[1])));
        var connections = new ArrayList<Callable<Void>>();
        for (int connection = 0; connection < Math.min(CONNECTIONS, count); connection++) {
            var ids = new ArrayDeque<String>();
            for (int id = connection; id < count; id += CONNECTIONS) {
                ids.add(args[1] + "-" + id % SUBTASKS + "-" + (id / SUBTASKS + 1));
            }
            connections.add(() -> {
                try (var socket = new Socket(address[0], Integer.parseInt(address[1]))) {
                    var client = new IdleIds(socket);
                    // The first such request creates the transaction log. Its response can only name this node.
                    client.output.write(findCoordinator);
                    client.receive();
                    client.initialize(ids, Short.parseShort(args[3]));
                }
                return null;
            });
        }
        var threads = Executors.newCachedThreadPool();
        var results = threads.invokeAll(connections);
        threads.shutdown();
        for (var result : results) result.get();
    }

    private void initialize(ArrayDeque<String> ids, short epoch) throws Exception {
        for (int retries = 0; !ids.isEmpty(); ) {
            var inFlight = new ArrayList<String>();
            while (inFlight.size() < IN_FLIGHT_MAX && !ids.isEmpty()) inFlight.add(ids.remove());
            for (var id : inFlight) {
                output.write(encode(new InitProducerIdRequest.Builder(new InitProducerIdRequestData()
                    .setTransactionalId(id).setTransactionTimeoutMs((int) TRANSACTION_TIMEOUT.toMillis()))));
            }
            int unsent = ids.size();
            for (var id : inFlight) {
                var response = InitProducerIdResponse.parse(receive(), VERSION);
                if (response.error().exception() instanceof RetriableException && retries < RETRIES_MAX) {
                    ids.add(id);
                } else if (response.error() != Errors.NONE || response.data().producerEpoch() != epoch) {
                    throw new IllegalStateException("expected epoch " + epoch + " for " + id + ", but received " + response);
                }
            }
            if (ids.size() > unsent) {
                retries++;
                Thread.sleep(BACKOFF.toMillis());
            }
        }
    }

    private static byte[] encode(AbstractRequest.Builder<?> builder) {
        var bytes = builder.build(VERSION).serializeWithHeader(new RequestHeader(builder.apiKey(), VERSION, "idle-ids", 0));
        return ByteBuffer.allocate(Integer.BYTES + bytes.remaining()).putInt(bytes.remaining()).put(bytes).array();
    }

    /** Sends the buffered requests, and returns the body of the next response. */
    private ByteBufferAccessor receive() throws IOException {
        output.flush();
        var frame = ByteBuffer.wrap(input.readNBytes(input.readInt()));
        return new ByteBufferAccessor(frame.position(Integer.BYTES));
    }
}
