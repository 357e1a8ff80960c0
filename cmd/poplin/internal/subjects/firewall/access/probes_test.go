package access

import "testing"

// TestProbesReachEndpointsOnTheHost tests a probe whose port is none of its slice.
func TestProbesReachEndpointsOnTheHost(t *testing.T) {
	slice := func(name, address, probe string) string {
		return "{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: " + name + ", labels: {kubernetes.io/service-name: db}}, " +
			"addressType: IPv4, ports: [{port: 3306}], endpoints: [{addresses: [" + address + "]}], readinessProbe: " + probe + "}\n---\n"
	}
	const before = "{apiVersion: v1, kind: Pod, metadata: {name: there}"

	c := parse(t, before, "{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {ports: [{port: 3306}]}}\n---\n"+
		slice("tcp", "192.0.2.1", "{tcpSocket: {port: 9100}}")+
		slice("http", "192.0.2.1", "{httpGet: {port: 9200}}")+
		slice("elsewhere", "192.0.2.2", "{httpGet: {port: 9300}}")+before)

	expect(t, Compile(c, nil, testHost), `
		eth0 192.0.2.2    192.0.2.1:3306 tcp passes
		eth0 192.0.2.2    192.0.2.1:9100 tcp passes
		eth0 192.0.2.2    192.0.2.1:9200 tcp passes
		eth0 192.0.2.2    192.0.2.1:9200 udp dropped
		eth0 198.51.100.1 192.0.2.1:9200 tcp dropped
		eth0 192.0.2.2    192.0.2.1:9300 tcp dropped`)
}
