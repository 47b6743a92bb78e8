package org.testcontainers;

import com.github.dockerjava.api.DockerClient;
import java.lang.reflect.Proxy;
import org.opentest4j.TestAbortedException;

/** Takes the place of Testcontainers' way to Docker, so that a test that starts a server of its own is skipped. */
public class DockerClientFactory {
    public static DockerClientFactory instance() {
        throw new TestAbortedException("it needs Docker");
    }

    public static DockerClient lazyClient() {
        Class<?>[] types = {DockerClient.class};
        return (DockerClient) Proxy.newProxyInstance(types[0].getClassLoader(), types, (proxy, method, args) -> instance());
    }
}
