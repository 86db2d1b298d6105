package cli

import "testing"

func TestDoctorUsage(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"--peer", ""}, {"--peer", "a:0"}, {"--peer", "http://a"}, {"--peer", "a,b"}, {"--bind", "7878"}, {"--log", "a"}, {"--bundle", t.TempDir()}} {
		got := invoke(t, nil, append([]string{"doctor"}, args...))
		got.want(t, exitUsage)
		wantContains(t, got.err, args[0])
	}
	for given, want := range map[string]string{"n1": "n1:7878", "::1": "[::1]:7878", "[::1]": "[::1]:7878", "[::1]:9": "[::1]:9"} {
		if got, ok := parsePeerAddress(given); got != want || !ok {
			t.Errorf("%s became %s, %v", given, got, ok)
		}
	}
}
