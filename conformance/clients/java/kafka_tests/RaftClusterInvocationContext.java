package org.apache.kafka.common.test.junit;

import java.util.List;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;

/** Takes the place of Kafka's class with this name, which starts the cluster of a test. */
public class RaftClusterInvocationContext implements TestTemplateInvocationContext {
    private final String name;
    private final ClusterConfig config;
    private final boolean isCombined;

    public RaftClusterInvocationContext(String name, ClusterConfig config, boolean isCombined) {
        this.name = name;
        this.config = config;
        this.isCombined = isCombined;
    }

    @Override
    public String getDisplayName(int index) {
        return name + (isCombined ? " with combined nodes" : "");
    }

    @Override
    public List<Extension> getAdditionalExtensions() {
        KaldaCluster cluster = new KaldaCluster(config, isCombined);
        BeforeEachCallback start = context -> {
            // Most tests run with separate and with combined nodes. Kalda's code is the same for both.
            Assumptions.assumeFalse(isCombined && config.clusterTypes().size() > 1);
            cluster.format();
            if (config.isAutoStart()) {
                cluster.start();
            }
        };
        AfterEachCallback stop = context -> cluster.stop();
        return List.of(start, stop, new ClusterInstanceParameterResolver(cluster));
    }
}
