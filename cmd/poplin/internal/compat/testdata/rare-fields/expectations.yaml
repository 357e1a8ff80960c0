apiVersion: poplin/v1alpha1
kind: Expectation
metadata: {name: forms, namespace: shop}
spec:
  to: service/shop/db:5432/tcp
  allow: [app=api, "shop/{app=api,tier=web}", app.kubernetes.io/name=api, shop/api-1, nodes]
  deny: [internet, 192.0.2.7, 2001:db8::/32, test/*]
  only: true
