package compat

import "testing"

// TestCompatibleCompanionKeys covers the JSON that the proxy and the notifier store, exchange and send, beyond jsonTypes.
func TestCompatibleCompanionKeys(t *testing.T) {
	var keys []string
	for name, qualified := range map[string]string{
		"ingress-access-log":  "cmd/poplin-ingress/internal/proxy.accessLine",
		"ingress-peer-index":  "cmd/poplin-ingress/internal/certificates.index",
		"ingress-peer-answer": "cmd/poplin-ingress/internal/certificates.answer",
		"notify-feed":         "cmd/internal/notify.Feed",
		"notify-report":       "cmd/internal/notify.Report",
		"notify-state":        "cmd/poplin-notify.savedState",
		"notify-webhook":      "cmd/poplin-notify.webhookBody",
	} {
		keys = append(keys, jsonKeys(name, lookup(t, qualified).Type())...)
	}

	Keeps(t, "companion-keys.txt", keys)
}
