package ospackage

import "testing"

func TestValid(t *testing.T) {
	for text, want := range map[string]bool{"g++": true, "postgresql-17": true, "python3.11-venv": true,
		"": false, "-y": false, "openssh-server-": false, "./a.deb": false, "lib*": false, "a b": false, "ab\n": false, Unknown: false} {
		if Valid(text) != want {
			t.Errorf("%q: want %v", text, want)
		}
	}
}
