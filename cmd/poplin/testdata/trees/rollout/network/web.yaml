--- {apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}},
  spec: {nodeName: node-3, containers: [{name: web, ports: [{containerPort: 8080}]}]}}
--- {apiVersion: v1, kind: Service, metadata: {name: web},
  spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}}
