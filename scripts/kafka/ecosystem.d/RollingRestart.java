import java.lang.management.ManagementFactory;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** Keeps one program under load through a rolling restart, and judges the result. */
final class RollingRestart {
    private static final Duration PAUSE_MAX = Duration.ofSeconds(5);
    /** How long a program must keep up without a rebalance before the restarts begin. */
    private static final Duration STEADY = Duration.ofSeconds(10);
    /** Longer than a consumer's session of 45 s, so that a late eviction is noticed. */
    private static final Duration AFTER_RESTARTS = Duration.ofSeconds(50);

    private final Scenario scenario;
    private final Deliveries deliveries = new Deliveries();
    private volatile boolean sending = true;
    private volatile double loadAverageMax;

    RollingRestart(Scenario scenario) {
        this.scenario = scenario;
    }

    /** Returns the faults. */
    List<String> run() throws Exception {
        var programs = scenario.start();
        var sender = Driver.background(this::send);
        Driver.background(this::receive);
        awaitSteady(programs);

        for (var program : programs) program.beginObservation();
        deliveries.beginObservation();
        loadAverageMax = 0;
        Nodes.restartInTurn();
        Thread.sleep(AFTER_RESTARTS.toMillis());
        sending = false;
        sender.join();

        var faults = new ArrayList<String>();
        if (!Wait.until(() -> deliveries.missing() == 0)) {
            faults.add(deliveries.missing() + " events did not reach the output");
        } else if (!Wait.until(() -> scenario.hasCommitted(deliveries.sent()))) {
            faults.add("the committed offsets did not reach the end of the input");
        }
        faults.addAll(scenario.faults());
        faults.addAll(report(programs));
        return faults;
    }

    private Void send() throws Exception {
        while (sending) scenario.send(deliveries.awaitNextEvent());
        return null;
    }

    private Void receive() throws Exception {
        var system = ManagementFactory.getOperatingSystemMXBean();
        while (true) {
            scenario.poll(deliveries::arrived);
            loadAverageMax = Math.max(loadAverageMax, system.getSystemLoadAverage());
        }
    }

    private void awaitSteady(List<Program> programs) throws Exception {
        Wait.require("the program keeps up without rebalancing", () -> {
            for (var program : programs) program.beginObservation();
            Thread.sleep(STEADY.toMillis());
            for (var program : programs) {
                if (!program.joins().isEmpty()) return false;
            }
            return deliveries.backlog().compareTo(PAUSE_MAX.dividedBy(2)) < 0;
        });
    }

    /** Prints the figures, and returns the faults that they show. */
    private List<String> report(List<Program> programs) throws Exception {
        var joins = new ArrayList<String>();
        var failedCommits = new ArrayList<String>();
        int supersededCommits = 0;
        var faults = new ArrayList<String>();
        for (var program : programs) {
            joins.addAll(program.joins());
            failedCommits.addAll(program.failedCommits());
            supersededCommits += program.supersededCommits().size();
            if (!program.isAlive()) faults.add(program + " exited");
        }
        var pause = deliveries.longestDelay();
        System.out.printf("%d events, %d missing, %d duplicated%n",
            deliveries.sent(), deliveries.missing(), deliveries.duplicated());
        System.out.printf("%d rejoins, %d failed commits, %d asynchronous commits superseded%n",
            joins.size(), failedCommits.size(), supersededCommits);
        System.out.printf("longest pause %.1f s, at a load average of up to %.1f%n",
            pause.toMillis() / 1000.0, loadAverageMax);

        if (deliveries.duplicated() > 0) faults.add("events were processed more than once");
        if (!joins.isEmpty()) faults.add("a group rebalanced: " + joins.get(0));
        if (!failedCommits.isEmpty()) faults.add("a commit failed: " + failedCommits.get(0));
        if (pause.compareTo(PAUSE_MAX) > 0) faults.add("an event took more than " + PAUSE_MAX.toSeconds() + " s");
        return faults;
    }
}
