package certificates

import "testing"

// TestStoredChallengeIsPublished does what certmagic does during an order. The tests with pebble run the real one.
func TestStoredChallengeIsPublished(t *testing.T) {
	const key = "acme/authority/challenge_tokens/shop.example.com.json"

	published := ""
	storage := &accountStorage{setChallenge: func(authorization string) { published = authorization }}
	storage.Path = t.TempDir()

	must(t, storage.Store(t.Context(), key, []byte(`{"type": "http-01", "token": "token", "keyAuthorization": "token.account"}`)))
	if published != "token.account" {
		t.Errorf("during the order, the answer is %q", published)
	}

	must(t, storage.Delete(t.Context(), key))
	if published != "" {
		t.Errorf("after the order, the answer is %q", published)
	}
}
