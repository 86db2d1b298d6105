package testkit

import "testing"

func TestMissingOutput(t *testing.T) {
	t.Parallel()
	const printed = "NAME  SIZE   ID\r\nm1    3 B    27ba3d0a4740  new\r\nSettled in 200ms.\r\n"
	for example, want := range map[string]string{
		"NAME SIZE ID\n\nSettled in 3.1s.\n": "",
		"m2 47.6 MB af3a0349014b ...\n":      "",
		"m2 47.6 MB af3a0349014b\n":          "m2 47.6 MB af3a0349014b",
		"Settled in 1s.\nNAME ...\n":         "NAME ...",
		"Failed in 1s.\n":                    "Failed in 1s.",
	} {
		if got := MissingOutput(example, printed); got != want {
			t.Errorf("of %q, %q is missing; want %q", example, got, want)
		}
	}
}
