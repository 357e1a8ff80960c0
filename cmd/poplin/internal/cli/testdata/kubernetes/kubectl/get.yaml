apiVersion: v1
items:
- apiVersion: v1
  kind: Service
  metadata:
    creationTimestamp: "2026-03-02T09:14:21Z"
    labels:
      component: apiserver
      provider: kubernetes
    name: kubernetes
    namespace: default
    resourceVersion: "231"
    uid: 5a8c1d0e-9a0b-4d0a-8d9e-3f1f0e2b7c11
  spec:
    clusterIP: 10.96.0.1
    clusterIPs:
    - 10.96.0.1
    internalTrafficPolicy: Cluster
    ipFamilies:
    - IPv4
    ipFamilyPolicy: SingleStack
    ports:
    - name: https
      port: 443
      protocol: TCP
      targetPort: 6443
    sessionAffinity: None
    type: ClusterIP
  status:
    loadBalancer: {}
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      kubectl.kubernetes.io/last-applied-configuration: |
        {"apiVersion":"v1","kind":"Service","metadata":{"annotations":{},"name":"web","namespace":"default"},"spec":{"ports":[{"port":80,"targetPort":"grpc"}],"selector":{"app":"web"}}}
    creationTimestamp: "2026-03-02T09:20:44Z"
    name: web
    namespace: default
    resourceVersion: "1077"
    uid: 0b9c5a5c-24a2-4e2c-b1a4-3bb7c2c9d0a4
  spec:
    clusterIP: 10.96.143.12
    clusterIPs:
    - 10.96.143.12
    internalTrafficPolicy: Cluster
    ipFamilies:
    - IPv4
    ipFamilyPolicy: SingleStack
    ports:
    - port: 80
      protocol: TCP
      targetPort: grpc
    selector:
      app: web
    sessionAffinity: None
    type: ClusterIP
  status:
    loadBalancer: {}
- apiVersion: v1
  kind: Pod
  metadata:
    creationTimestamp: "2026-03-02T09:20:44Z"
    generateName: web-6c8f9d7b5c-
    generation: 1
    labels:
      app: web
      pod-template-hash: 6c8f9d7b5c
    name: web-6c8f9d7b5c-k2x9p
    namespace: default
    ownerReferences:
    - apiVersion: apps/v1
      blockOwnerDeletion: true
      controller: true
      kind: ReplicaSet
      name: web-6c8f9d7b5c
      uid: 3a1f6f55-02c3-4f5e-8d0d-5f1e6f1b1c77
    resourceVersion: "1102"
    uid: 9d7e3a40-6d1b-4f0f-a3c5-8c2f1b0f4e2d
  spec:
    containers:
    - env:
      - name: POD_IP
        valueFrom:
          fieldRef:
            apiVersion: v1
            fieldPath: status.podIP
      image: registry.example.com/web:1.4
      imagePullPolicy: IfNotPresent
      livenessProbe:
        failureThreshold: 3
        httpGet:
          path: /healthz
          port: 8081
          scheme: HTTP
        periodSeconds: 10
        successThreshold: 1
        timeoutSeconds: 1
      name: web
      ports:
      - containerPort: 9000
        name: grpc
        protocol: TCP
      readinessProbe:
        failureThreshold: 3
        grpc:
          port: 9000
          service: ""
        periodSeconds: 10
        successThreshold: 1
        timeoutSeconds: 1
      resources:
        requests:
          cpu: 100m
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
      volumeMounts:
      - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
        name: kube-api-access-7xk2m
        readOnly: true
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: worker-1
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    serviceAccount: default
    serviceAccountName: default
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    volumes:
    - name: kube-api-access-7xk2m
      projected:
        defaultMode: 420
        sources:
        - serviceAccountToken:
            expirationSeconds: 3607
            path: token
  status:
    conditions:
    - lastProbeTime: null
      lastTransitionTime: "2026-03-02T09:20:47Z"
      observedGeneration: 1
      status: "True"
      type: Ready
    containerStatuses:
    - containerID: containerd://5f0c
      image: registry.example.com/web:1.4
      name: web
      ready: true
      restartCount: 0
      started: true
      state:
        running:
          startedAt: "2026-03-02T09:20:46Z"
    hostIP: 192.0.2.11
    hostIPs:
    - ip: 192.0.2.11
    phase: Running
    podIP: 10.244.1.5
    podIPs:
    - ip: 10.244.1.5
    qosClass: Burstable
    startTime: "2026-03-02T09:20:44Z"
- addressType: IPv4
  apiVersion: discovery.k8s.io/v1
  endpoints:
  - addresses:
    - 192.0.2.10
    conditions:
      ready: true
  kind: EndpointSlice
  metadata:
    creationTimestamp: "2026-03-02T09:14:22Z"
    generation: 1
    labels:
      kubernetes.io/service-name: kubernetes
    name: kubernetes
    namespace: default
    resourceVersion: "234"
    uid: 7a2b8f35-66c1-4c0c-9a8c-2d4a5f0b9d10
  ports:
  - name: https
    port: 6443
    protocol: TCP
- addressType: IPv4
  apiVersion: discovery.k8s.io/v1
  endpoints:
  - addresses:
    - 10.244.1.5
    conditions:
      ready: true
      serving: true
      terminating: false
    nodeName: worker-1
    targetRef:
      kind: Pod
      name: web-6c8f9d7b5c-k2x9p
      namespace: default
      uid: 9d7e3a40-6d1b-4f0f-a3c5-8c2f1b0f4e2d
  kind: EndpointSlice
  metadata:
    annotations:
      endpoints.kubernetes.io/last-change-trigger-time: "2026-03-02T09:20:47Z"
    creationTimestamp: "2026-03-02T09:20:44Z"
    generateName: web-
    generation: 3
    labels:
      endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io
      kubernetes.io/service-name: web
    name: web-8zqtn
    namespace: default
    ownerReferences:
    - apiVersion: v1
      blockOwnerDeletion: true
      controller: true
      kind: Service
      name: web
      uid: 0b9c5a5c-24a2-4e2c-b1a4-3bb7c2c9d0a4
    resourceVersion: "1104"
    uid: c1d9a0b2-9c6a-4b54-8a57-0a8f6c2e3d91
  ports:
  - name: ""
    port: 9000
    protocol: TCP
kind: List
metadata:
  resourceVersion: ""
