package judge;

import kafka.server.QuorumTestHarness;

import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.ClusterTemplate;
import org.apache.kafka.common.test.api.ClusterTest;
import org.apache.kafka.common.test.api.ClusterTestDefaults;
import org.apache.kafka.common.test.api.ClusterTests;
import org.apache.kafka.common.test.api.Flaky;

import org.junit.jupiter.api.Disabled;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;

import java.io.File;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.TreeSet;
import java.util.jar.JarFile;
import java.util.stream.Collectors;

/** Prints the tests in the test jars on the class path that need a broker: class, method, most brokers, selector. */
public final class Lister {
    @ClusterTestDefaults
    private static final class Plain { }

    public static void main(String[] args) throws Exception {
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            if (!path.endsWith("-test.jar")) continue;
            List<String> names;
            try (JarFile jar = new JarFile(path)) {
                names = jar.stream().map(e -> e.getName()).filter(n -> n.matches("[^$]*Test(\\$[A-Z]\\w*)?\\.class")).sorted().toList();
            }
            for (String name : names)
                try {
                    Class<?> c = Class.forName(name.replace('/', '.').replaceAll("\\.class$", ""), false, Lister.class.getClassLoader());
                    if (!Modifier.isAbstract(c.getModifiers()) && !c.isAnnotationPresent(Disabled.class)) list(c);
                } catch (Throwable t) {
                    System.err.println("cannot list " + name + ": " + t);
                }
        }
    }

    private static void list(Class<?> c) {
        boolean harness = QuorumTestHarness.class.isAssignableFrom(c);
        int started = harness ? started(c) : 0;
        TreeSet<String> lines = new TreeSet<>(), signatures = new TreeSet<>();
        for (Class<?> k = c; k != null && k != Object.class; k = k.getSuperclass())
            for (Method m : k.getDeclaredMethods()) {
                // An override without annotations removes an inherited test.
                if (!signatures.add(m.getName() + Arrays.toString(m.getParameterTypes()))) continue;
                int brokers = harness && (m.isAnnotationPresent(Test.class) || m.isAnnotationPresent(ParameterizedTest.class)) ? started : annotated(c, m);
                // Kafka's own runs leave out what is marked as flaky.
                if (brokers < 0 || m.isAnnotationPresent(Disabled.class) || m.isAnnotationPresent(Flaky.class)) continue;
                String parameters = Arrays.stream(m.getParameterTypes()).map(Class::getName).collect(Collectors.joining(","));
                lines.add(String.join("\t", c.getName(), m.getName(), "" + brokers, c.getName() + "#" + m.getName() + "(" + parameters + ")"));
            }
        lines.forEach(System.out::println);
    }

    /** The most brokers that a test annotated with its clusters asks for; -1 if it is none. */
    private static int annotated(Class<?> c, Method m) {
        ClusterTestDefaults defaults = c.getDeclaredAnnotation(ClusterTestDefaults.class);
        if (defaults == null) defaults = Plain.class.getDeclaredAnnotation(ClusterTestDefaults.class);
        List<ClusterTest> tests = new ArrayList<>();
        if (m.isAnnotationPresent(ClusterTest.class)) tests.add(m.getDeclaredAnnotation(ClusterTest.class));
        if (m.isAnnotationPresent(ClusterTests.class)) tests.addAll(Arrays.asList(m.getDeclaredAnnotation(ClusterTests.class).value()));
        int brokers = -1;
        for (ClusterTest t : tests) brokers = Math.max(brokers, t.brokers() == 0 ? defaults.brokers() : t.brokers());
        ClusterTemplate template = m.getDeclaredAnnotation(ClusterTemplate.class);
        if (template == null) return brokers;
        try {
            Method g = find(c, template.value());
            g.setAccessible(true);
            Object o = Modifier.isStatic(g.getModifiers()) ? null : c.getDeclaredConstructor().newInstance();
            for (Object x : (Collection<?>) g.invoke(o)) brokers = Math.max(brokers, ((ClusterConfig) x).numBrokers());
            return brokers;
        } catch (ReflectiveOperationException e) {
            System.err.println("template of " + c.getName() + "#" + m.getName() + ": " + e);
            return 1;
        }
    }

    /** The brokers that a test on QuorumTestHarness starts; 3 where only its body knows. */
    private static int started(Class<?> c) {
        for (String m : List.of("brokerCount", "generateConfigs"))
            try {
                var constructor = c.getDeclaredConstructor();
                constructor.setAccessible(true);
                Object n = c.getMethod(m).invoke(constructor.newInstance());
                return n instanceof Integer i ? i : ((scala.collection.Seq<?>) n).size();
            } catch (ReflectiveOperationException | LinkageError e) {
                // next
            }
        return 3;
    }

    private static Method find(Class<?> c, String name) throws NoSuchMethodException {
        for (Class<?> k = c; k != null; k = k.getSuperclass())
            for (Method m : k.getDeclaredMethods()) if (m.getName().equals(name) && m.getParameterCount() == 0) return m;
        throw new NoSuchMethodException(name);
    }
}
