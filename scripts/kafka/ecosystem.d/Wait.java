import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeoutException;

/** Polls for a condition with a generous deadline. */
final class Wait {
    private static final Duration DEADLINE = Duration.ofMinutes(3);
    private static final Duration INTERVAL = Duration.ofMillis(500);

    /** Returns whether the condition became true in time. */
    static boolean until(Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + DEADLINE.toNanos();
        while (!condition.call()) {
            if (System.nanoTime() - deadline > 0) return false;
            Thread.sleep(INTERVAL.toMillis());
        }
        return true;
    }

    static void require(String description, Callable<Boolean> condition) throws Exception {
        if (!until(condition)) throw new TimeoutException("timed out waiting until " + description);
    }
}
