import java.util.ArrayList;
import java.util.List;
import java.util.stream.LongStream;
import org.apache.kafka.common.IsolationLevel;

/**
 * Keeps an exactly-once program under load while nodes and its own processes are killed. Both a
 * reader that follows the output and one that starts afterwards must receive each event once.
 */
final class Crashes {
    /** Enough events to reach every partition, so that their output proves that the whole program has recovered. */
    private static final int EVENTS_AFTER_CRASH = 400;

    private final Cluster cluster;
    private final TopicScenario scenario;
    private final Deliveries deliveries = new Deliveries();
    private List<Program> programs;
    private volatile boolean sending = true;

    Crashes(Cluster cluster, TopicScenario scenario) {
        this.cluster = cluster;
        this.scenario = scenario;
    }

    /** Returns the faults. */
    List<String> run() throws Exception {
        programs = scenario.start();
        var sender = Driver.background(() -> {
            while (sending) scenario.send(deliveries.awaitNextEvent());
            return null;
        });
        Driver.background(() -> {
            while (true) scenario.poll(deliveries::arrived);
        });
        crashEverything();
        sending = false;
        sender.join();

        awaitCatchUp("the end of the load");
        Wait.require("the program has committed all of its input", () -> scenario.hasCommitted(deliveries.sent()));
        cluster.awaitQuiet(scenario.outputTopic());
        return report();
    }

    /** Each crash hits a program that has recovered from the previous one, and so has transactions in progress. */
    private void crashEverything() throws Exception {
        awaitCatchUp("its start");
        for (int node : Nodes.ALL) {
            Nodes.crash(List.of(node));
            awaitCatchUp("the crash of node " + node);
            var program = programs.get(node % programs.size());
            program.kill();
            program.start();
            awaitCatchUp("the crash of " + program);
        }
        programs.forEach(Program::kill);
        Nodes.crash(Nodes.ALL);
        for (var program : programs) program.start();
        awaitCatchUp("the crash of all processes");
    }

    /** Waits for the output of every event that has been sent, and of the next ones while the load runs. */
    private void awaitCatchUp(String after) throws Exception {
        long events = deliveries.sent() + (sending ? EVENTS_AFTER_CRASH : 0);
        // The deadline applies to each step, so that a slow machine is not mistaken for a lost event.
        while (deliveries.firstMissing() < events) {
            long missing = deliveries.firstMissing();
            boolean arrived = Wait.until(() -> {
                programs.forEach(Program::requireAlive);
                return deliveries.firstMissing() > missing;
            });
            if (!arrived) {
                throw new IllegalStateException("after %s, event %d does not reach the output; %d of %d are missing; %s"
                    .formatted(after, missing, deliveries.missing(), deliveries.sent(), scenario.faults()));
            }
        }
    }

    /** Prints the figures, and returns the faults that they show. */
    private List<String> report() throws Exception {
        var committed = cluster.read(scenario.outputTopic());
        int aborted = cluster.read(scenario.outputTopic(), IsolationLevel.READ_UNCOMMITTED).size() - committed.size();
        System.out.printf("%d events, %d committed outputs, %d aborted; longest pause %d s%n",
            deliveries.sent(), committed.size(), aborted, deliveries.longestDelay().toSeconds());

        var faults = new ArrayList<>(scenario.faults());
        if (deliveries.duplicated() > 0) faults.add("the live reader received " + deliveries.duplicated() + " outputs too many");
        var events = committed.stream().map(scenario::eventOf).sorted().toList();
        if (!events.equals(LongStream.range(0, deliveries.sent()).boxed().toList())) {
            faults.add("a new reader does not receive exactly one output for each event");
        }
        return faults;
    }
}
