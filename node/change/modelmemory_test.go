package change

import (
	"strings"
	"testing"
)

func TestModelMustFitIntoMemory(t *testing.T) {
	t.Parallel()
	dense := "locals { a = [" + strings.Repeat("1,", 1<<20) + "] }"
	for name, c := range map[string]struct {
		text      string
		available int64
		refused   bool
	}{
		"a dense model on a small node":    {dense, 512 << 20, true},
		"a dense model on a large node":    {dense, 4 << 30, false},
		"as many bytes in one word":        {strings.Repeat("a", len(dense)), 512 << 20, false},
		"empty lines":                      {strings.Repeat("\n", len(dense)), 512 << 20, true},
		"an ordinary model on a full node": {strings.Repeat(`service "a" { type = "echo" }`+"\n", 1000), 0, false},
	} {
		err := checkModelFitsMemory(map[string][]byte{"services.hcl": []byte(c.text)}, func() int64 { return c.available })
		if (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
