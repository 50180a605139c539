# Stateless proxies in front of the etcd cluster: a Deployment, and a pod that nothing restarts.
apiVersion: apps/v1
kind: Deployment
metadata: {name: gateway}
spec:
  replicas: 2
  selector: {matchLabels: {app: gateway}}
  template:
    metadata: {labels: {app: gateway}}
    spec:
      containers:
        - name: gateway
          image: localhost/etcd:test
          imagePullPolicy: Never
          ports: [{name: client, containerPort: 2379}]
          args: [gateway, start, --listen-addr=0.0.0.0:2379, --endpoints=etcd-0.etcd:2379]
---
apiVersion: v1
kind: Pod
metadata: {name: once, labels: {app: once}}
spec:
  restartPolicy: Never
  containers:
    - {name: gateway, image: "localhost/etcd:test", imagePullPolicy: Never, args: [gateway, start]}
