import java.io.PrintStream;
import java.util.Arrays;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs JUnit classes and writes a line for each test. Arguments: RESULTS ONLY EXCEPT CLASS..., with patterns for Class.method. */
public class Runner implements ExecutionCondition {
    static final Pattern LATER_VARIANT = Pattern.compile("class-template-invocation:#(?!1])");

    /** A class that repeats its tests for each serializer, driver or protocol runs once. */
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        var skips = System.getenv("ALL_VARIANTS") == null && LATER_VARIANT.matcher(context.getUniqueId()).find();
        return skips ? ConditionEvaluationResult.disabled("a later variant") : ConditionEvaluationResult.enabled(null);
    }

    public static void main(String[] args) throws Exception {
        var results = new PrintStream(args[0]);
        var wanted = Pattern.compile(args[1]).asPredicate().and(Pattern.compile(args[2]).asPredicate().negate());
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(
                !(test.getSource().orElse(null) instanceof MethodSource it) || wanted.test(it.getClassName() + "." + it.getMethodName()));
        var request = LauncherDiscoveryRequestBuilder.request()
                .selectors(Arrays.stream(args).skip(3).map(DiscoverySelectors::selectClass).toList())
                .configurationParameter("junit.jupiter.execution.timeout.default", "60s")
                .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                .filters(filter);
        LauncherFactory.create().execute(request.build(), new TestExecutionListener() {
            @Override
            public void executionFinished(TestIdentifier test, TestExecutionResult result) {
                var name = test.getUniqueId().replaceAll("\\[engine:.*?]/|\\[[a-z-]+:|\\(.*?\\)|]", "").replace('/', '.');
                if (result.getStatus() == TestExecutionResult.Status.FAILED) {
                    var error = result.getThrowable().orElseThrow();
                    results.println(name + "\t" + (error + " " + error.getCause()).replaceAll("\\s+", " "));
                    System.err.println("FAILED " + name);
                    error.printStackTrace();
                } else if (result.getStatus() == TestExecutionResult.Status.SUCCESSFUL && test.isTest()) {
                    results.println(name + "\t");
                }
            }
        });
        // Clients that a test has left open would keep the process alive.
        Runtime.getRuntime().halt(0);
    }
}
