apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: home}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}
