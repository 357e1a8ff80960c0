package compat

import "testing"

// TestCompatibleCompanionKeys covers the JSON that sync, the proxy, the notifier and the deployer store, exchange and send,
// beyond jsonTypes.
func TestCompatibleCompanionKeys(t *testing.T) {
	var keys []string
	for name, qualified := range map[string]string{
		"deploy-feed":         "cmd/internal/deploy.Feed",
		"deploy-report":       "cmd/internal/deploy.Report",
		"deploy-manifest":     "cmd/internal/deploy.Manifest",
		"deploy-state":        "cmd/poplin-deploy/internal/state.State",
		"deploy-inventory":    "cmd/poplin-deploy/internal/files.inventory",
		"deploy-order":        "cmd/internal/deploy.Order",
		"deploy-hold":         "cmd/poplin-deploy/internal/hold.Record",
		"deploy-archive":      "cmd/poplin-deploy/internal/archive.Manifest",
		"ingress-histories":   "cmd/poplin-ingress.savedHistories",
		"ingress-notes":       "cmd/poplin-ingress/internal/certificates.notes",
		"ingress-access-log":  "cmd/poplin-ingress/internal/proxy.accessLine",
		"ingress-peer-index":  "cmd/poplin-ingress/internal/certificates.index",
		"ingress-peer-answer": "cmd/poplin-ingress/internal/certificates.answer",
		"notify-feed":         "cmd/internal/notify.Feed",
		"notify-report":       "cmd/internal/notify.Report",
		"notify-state":        "cmd/poplin-notify.savedState",
		"notify-webhook":      "cmd/poplin-notify.webhookBody",
		"sync-pulled":         "cmd/poplin/internal/gitsync.pullRecord",
	} {
		keys = append(keys, jsonKeys(name, lookup(t, qualified).Type())...)
	}

	Keeps(t, "companion-keys.txt", keys)
}
