//gate:norace The package has no goroutines.

package healthcheck

import "testing"

func TestWithoutPause(t *testing.T) {
	const refusal = "OCI runtime exec failed: exec failed: cannot exec in a paused container (use --ignore-paused to override): unknown"
	results := map[rune]Result{
		'+': {}, '-': {ExitCode: 1}, 'p': {-1, refusal}, 't': {-1, "Health check exceeded timeout (30s)"}, 'q': {1, refusal},
	}

	for name, test := range map[string]struct {
		log             string
		streak, retries int
		want            string
	}{
		"a pause":                   {"++ppp", 3, 0, Healthy},
		"a long pause":              {"ppppp", 40, 0, Healthy},
		"a check was frozen":        {"++tpp", 3, 0, Healthy},
		"few failures before":       {"+--pp", 4, 3, Healthy},
		"an earlier failure":        {"-+++p", 1, 1, Healthy},
		"never healthy":             {"ppp", 3, 0, Starting},
		"unhealthy before":          {"+---p", 4, 0, Unhealthy},
		"unhealthy long before":     {"-pppp", 40, 0, Unhealthy},
		"a failure after the pause": {"pppp-", 5, 0, Unhealthy},
		"the check prints the text": {"++qqq", 3, 0, Unhealthy},
		"no log":                    {"", 0, 0, Unhealthy},
	} {
		s := State{Status: Unhealthy, FailingStreak: test.streak}
		for _, letter := range test.log {
			s.Log = append(s.Log, results[letter])
		}

		if got := s.WithoutPause(Config{Retries: test.retries}); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}
