package org.apache.kafka.common.test.junit;

import static org.mockito.ArgumentMatchers.any;
import static org.mockito.Mockito.doAnswer;
import static org.mockito.Mockito.mock;

import java.lang.reflect.Field;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.UserScramCredentialsDescription;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** The ACLs, accounts and tokens of a cluster, as the objects inside of a Java node. */
final class SecurityViews {
    private SecurityViews() {
    }

    static Option<Plugin<Authorizer>> authorizer(KaldaNode node) {
        if (!node.settings.containsKey("authorizer.class.name")) {
            return Option.empty();
        }
        Authorizer authorizer = mock(Authorizer.class, NodeViews::onlyInJava);
        doAnswer(call -> with(node, admin -> admin.describeAcls(call.getArgument(0)).values().get())).when(authorizer).acls(any());
        doAnswer(call -> call.<List<AclBinding>>getArgument(1).stream().map(one -> {
            ApiException refused = refusal(node, admin -> admin.createAcls(List.of(one)).all().get());
            return CompletableFuture.completedFuture(refused == null ? AclCreateResult.SUCCESS : new AclCreateResult(refused));
        }).toList()).when(authorizer).createAcls(any(), any());
        doAnswer(call -> call.<List<AclBindingFilter>>getArgument(1).stream().map(one -> {
            ApiException refused = refusal(node, admin -> admin.deleteAcls(List.of(one)).all().get());
            return CompletableFuture.completedFuture(refused == null ? new AclDeleteResult(List.of()) : new AclDeleteResult(refused));
        }).toList()).when(authorizer).deleteAcls(any(), any());
        return Option.apply(Plugin.wrapInstance(authorizer, new Metrics(), () -> Map.of()));
    }

    static CredentialProvider accounts(KaldaNode node) {
        CredentialCache accounts = mock(CredentialCache.class, NodeViews::onlyInJava);
        doAnswer(call -> {
            CredentialCache.Cache<?> cache = mock(CredentialCache.Cache.class, NodeViews::onlyInJava);
            String mechanism = call.getArgument(0);
            doAnswer(get -> with(node, admin -> account(admin, mechanism, get.getArgument(0)))).when(cache).get(any());
            return cache;
        }).when(accounts).cache(any(), any());
        CredentialProvider provider = new CredentialProvider(List.of(), null);
        try {
            Field cache = CredentialProvider.class.getField("credentialCache");
            cache.setAccessible(true);
            cache.set(provider, accounts);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
        return provider;
    }

    private static ScramCredential account(Admin admin, String mechanism, String user) throws ExecutionException, InterruptedException {
        return admin.describeUserScramCredentials().all().get().getOrDefault(user, new UserScramCredentialsDescription(user, List.of()))
                .credentialInfos().stream()
                .filter(info -> info.mechanism().mechanismName().equals(mechanism))
                .map(info -> new ScramCredential(new byte[0], new byte[0], new byte[0], info.iterations()))
                .findFirst().orElse(null);
    }

    static DelegationTokenCache tokens(KaldaNode node) {
        DelegationTokenCache tokens = mock(DelegationTokenCache.class, NodeViews::onlyInJava);
        doAnswer(call -> with(node, admin -> admin.describeDelegationToken().delegationTokens().get().stream()
                .map(DelegationToken::tokenInfo).toList())).when(tokens).tokens();
        return tokens;
    }

    private interface Call<T> {
        T with(Admin admin) throws ExecutionException, InterruptedException;
    }

    private static <T> T with(KaldaNode node, Call<T> call) throws ExecutionException, InterruptedException {
        try (Admin admin = node.admin()) {
            return call.with(admin);
        }
    }

    private static <T> ApiException refusal(KaldaNode node, Call<T> call) {
        try {
            with(node, call);
            KaldaNode.awaitSameMetadata();
            return null;
        } catch (ExecutionException refused) {
            return (ApiException) refused.getCause();
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }
}
