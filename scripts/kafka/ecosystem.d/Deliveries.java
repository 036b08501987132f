import java.time.Duration;
import java.util.BitSet;
import java.util.concurrent.TimeUnit;

/**
 * The schedule of the load, and the record of which events reached the output.
 *
 * <p>An event's delay counts from when it was due, not from when it was sent. A blocked producer or
 * a single stalled partition therefore shows as a pause.
 */
final class Deliveries {
    /** 200 events a second. */
    private static final long INTERVAL_NS = 5_000_000;

    private final BitSet arrived = new BitSet();
    private long startNs;
    private int sent;
    private long outputs;
    private long longestDelayNs;

    /** Sleeps until the next event is due, and returns its number. */
    long awaitNextEvent() throws InterruptedException {
        int event;
        synchronized (this) {
            if (sent == 0) startNs = System.nanoTime();
            event = sent++;
        }
        TimeUnit.NANOSECONDS.sleep(-overdueNs(event));
        return event;
    }

    synchronized void arrived(long event) {
        outputs++;
        if (arrived.get(Math.toIntExact(event))) return;
        arrived.set((int) event);
        longestDelayNs = Math.max(longestDelayNs, overdueNs(event));
    }

    /** Forgets the delays of the program's startup. */
    synchronized void beginObservation() {
        longestDelayNs = 0;
    }

    synchronized long sent() {
        return sent;
    }

    /** Returns the lowest event number that has not arrived. */
    synchronized long firstMissing() {
        return arrived.nextClearBit(0);
    }

    synchronized long missing() {
        return sent - arrived.get(0, sent).cardinality();
    }

    /** Returns the number of outputs beyond one for each event. */
    synchronized long duplicated() {
        return outputs - (sent - missing());
    }

    /** Returns the age of the oldest event that has not arrived. */
    synchronized Duration backlog() {
        int oldest = arrived.nextClearBit(0);
        return Duration.ofNanos(oldest < sent ? overdueNs(oldest) : 0);
    }

    synchronized Duration longestDelay() {
        return Duration.ofNanos(Math.max(longestDelayNs, backlog().toNanos()));
    }

    private synchronized long overdueNs(long event) {
        return System.nanoTime() - startNs - event * INTERVAL_NS;
    }
}
