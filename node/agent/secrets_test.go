package agent

import "testing"

func TestRedactingTwiceKeepsTheNames(t *testing.T) {
	t.Parallel()
	values := map[string][]byte{"text--migrate--command--1": []byte("python3"), "text--migrate--command--2": []byte("migrate")}
	const want = "(secret text--migrate--command--1) cannot (secret text--migrate--command--2)"
	if got := redact(redact("python3 cannot migrate", values), values); got != want {
		t.Error(got)
	}
}
