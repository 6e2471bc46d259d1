#!/usr/bin/env bash
# Runs a Kubernetes control plane inside Podman's namespaces, until one of its programs exits. Helm and kubectl find it
# through ~/.kube/config, and /mnt/api.sock serves its API without authentication.
set -euo pipefail

mkdir --mode 700 control-plane .kube
cd control-plane
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
openssl ecparam -name prime256v1 -genkey -noout -out accounts.key
cat >~/.kube/config <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $PWD/apiserver.crt}}]
users: [{name: test, user: {token: "$token"}}]
END

etcd --data-dir etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    &>etcd.log &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 10.77.0.1 \
    --cert-dir . --token-auth-file tokens.csv --service-cluster-ip-range 10.96.0.0/16 \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file accounts.key \
    --service-account-signing-key-file accounts.key --enable-priority-and-fairness=false &>apiserver.log &
until kubectl get --raw /readyz &>/dev/null; do
    kill -0 $!
    sleep 2
done

controllers=statefulset,job,serviceaccount,disruption,garbagecollector,pvc-protection
kube-controller-manager --kubeconfig ~/.kube/config --controllers $controllers --leader-elect=false --secure-port 0 \
    &>controller-manager.log &
kubectl proxy --unix-socket /mnt/api.sock &>proxy.log &
wait -n
