package judge;

import org.apache.kafka.common.utils.internals.Exit;

import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.TestSource;
import org.junit.platform.engine.reporting.ReportEntry;
import org.junit.platform.engine.support.descriptor.ClassSource;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Appends one line per test to $RESULTS: class, method, invocation, outcome, seconds, first line of the failure. */
public final class TsvListener implements TestExecutionListener {
    private final String file = System.getenv("RESULTS");
    private final Map<String, Long> started = new ConcurrentHashMap<>();
    private final Map<String, String> remarks = new ConcurrentHashMap<>();

    /** Commands under test would end this JVM. Some tests prevent that, and others rely on these having run before. */
    @Override
    public void testPlanExecutionStarted(TestPlan plan) {
        Exit.resetExitProcedure();
        Exit.resetHaltProcedure();
        KeyPool.install();
    }

    @Override
    public void reportingEntryPublished(TestIdentifier id, ReportEntry entry) {
        String u = entry.getKeyValuePairs().get("unchecked");
        if (u != null) remarks.put(id.getUniqueId(), "unchecked: " + u);
    }

    @Override
    public void executionStarted(TestIdentifier id) {
        started.put(id.getUniqueId(), System.nanoTime());
    }

    @Override
    public void executionSkipped(TestIdentifier id, String reason) {
        if (!reason.contains("DUPLICATE")) write(id, reason.contains("INAPPLICABLE") ? "INAPPLICABLE" : "SKIPPED", reason);
    }

    @Override
    public void executionFinished(TestIdentifier id, TestExecutionResult r) {
        Throwable t = r.getThrowable().orElse(null);
        if (!id.isTest()) {
            if (r.getStatus() == TestExecutionResult.Status.FAILED) write(id, inside(t) ? "INAPPLICABLE" : "FAIL", text(t));
            return;
        }
        KeyPool.releaseAll();
        switch (r.getStatus()) {
            case SUCCESSFUL -> write(id, "PASS", remarks.getOrDefault(id.getUniqueId(), ""));
            case FAILED -> write(id, inside(t) ? "INAPPLICABLE" : "FAIL", text(t));
            case ABORTED -> write(id, inside(t) ? "INAPPLICABLE" : "SKIPPED", text(t));
        }
    }

    private static boolean inside(Throwable t) {
        for (int i = 0; t != null && i < 20; i++, t = t.getCause())
            if (t instanceof Inapplicable || String.valueOf(t.getMessage()).startsWith("INAPPLICABLE")) return true;
        return false;
    }

    private static String text(Throwable t) {
        if (t == null) return "";
        String s = t.getClass().getSimpleName() + ": " + t.getMessage();
        Throwable c = t.getCause();
        if (c != null && c != t) s += " <- " + c.getClass().getSimpleName() + ": " + c.getMessage();
        return s;
    }

    private synchronized void write(TestIdentifier id, String outcome, String why) {
        String cls = "?";
        String method = "-";
        TestSource s = id.getSource().orElse(null);
        if (s instanceof MethodSource m) {
            cls = m.getClassName();
            method = m.getMethodName();
        } else if (s instanceof ClassSource c) {
            cls = c.getClassName();
        }
        Long t0 = started.get(id.getUniqueId());
        double sec = t0 == null ? 0 : (System.nanoTime() - t0) / 1e9;
        String line = String.join("\t", cls, method, clean(id.getDisplayName()), outcome, String.format("%.1f", sec), clean(why)) + "\n";
        try {
            Files.writeString(Path.of(file), line, StandardCharsets.UTF_8, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        } catch (IOException e) {
            throw new RuntimeException(e);
        }
    }

    private static String clean(String s) {
        String one = s.replaceAll("[\\r\\n\\t]+", " ").trim();
        return one.length() > 400 ? one.substring(0, 400) : one;
    }
}
