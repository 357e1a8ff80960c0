package cli

import "testing"

// TestExpectationSeesPublishedPorts checks the forms in which a compose file can publish the port of a server.
func TestExpectationSeesPublishedPorts(t *testing.T) {
	inCloneWithProject(t)
	sh(t, `cd network; cat >db.yaml <<-EOF
		--- {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db}, ports: [{port: 5432}]}}
		--- {apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: db}, spec: {to: "db:5432", deny: [internet]}}
		EOF`)

	const valid = " 0 errors"
	for fields, want := range map[string]string{
		`labels: {app: db}, ports: ["15432:5432"]`:          "by its host port alpha:15432",
		`labels: [app=db], ports: ["6431-6433:5431-5433"]`:  "by its host port alpha:6432",
		`labels: {app: db}, ports: ["5432:${PORT}"]`:        "whose variable only hosts know",
		`labels: {app: db}, ports: ["5432:${PORT:-5433}"]`:  valid,
		`labels: {app: db}, ports: ["127.0.0.1:5432:5432"]`: valid,
		`labels: {app: other}, ports: ["5432:5432"]`:        valid,
	} {
		sh(t, `echo 'services: {web: {image: shop, `+fields+`}}' >network/compose/shop/compose.yaml`)

		code := 3
		if want == valid {
			code = 0
		}
		expect(t, "validate network", code, want)
	}
}
