import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.List;
import java.util.stream.Collectors;

/**
 * Asks scripts/kafka/ecosystem to stop and start nodes. A request is a line on standard output, and
 * the script responds with a line on standard input once the cluster is healthy again.
 */
final class Nodes {
    static final List<Integer> ALL = List.of(1, 2, 3);
    private static final BufferedReader RESPONSES = new BufferedReader(new InputStreamReader(System.in));

    /** Shuts down and restarts one node after the other. */
    static void restartInTurn() throws IOException {
        request("restart");
    }

    /** Kills these nodes with SIGKILL, and restarts them. */
    static void crash(List<Integer> nodes) throws IOException {
        request("crash " + nodes.stream().map(String::valueOf).collect(Collectors.joining(" ")));
    }

    /** Runs broker-cli, which must succeed. */
    static void runCli(String arguments) throws IOException {
        request("cli " + arguments);
    }

    private static void request(String line) throws IOException {
        System.out.println(line);
        if (RESPONSES.readLine() == null) throw new IOException("the request '" + line + "' did not finish");
    }
}
