# `poplin validate` proves these statements, and nodes hold back a commit that breaks one.
apiVersion: poplin/v1alpha1
kind: Expectation
metadata:
  name: frontend
spec:
  to: frontend:80   # outside hosts use its node port
  allow: [internet]
---
apiVersion: poplin/v1alpha1
kind: Expectation
metadata:
  name: payment
spec:
  to: payment:8080
  allow: [app=frontend]
  only: true   # and nobody else, by any way
---
apiVersion: poplin/v1alpha1
kind: Expectation
metadata:
  name: cart
spec:
  to: cart:8080
  allow: [app=frontend]
  deny: [internet, app=ads]
