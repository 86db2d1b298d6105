package remotetest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// SampleSize returns how many bytes a benchmark backs up: 500 MB, unless ISONOMIA_BENCH_MB is set.
func SampleSize(t testing.TB) int {
	megabytes, err := strconv.Atoi(cmp.Or(os.Getenv("ISONOMIA_BENCH_MB"), "500"))
	must(t, err)
	return megabytes * 1e6
}

// WriteSample fills dir with test data, half in 50 kB files and half in 16 MB files. A third is random; the rest resembles a table dump.
func WriteSample(t testing.TB, dir string, size int) {
	random, noise := rand.New(rand.NewPCG(1, 2)), rand.NewChaCha8([32]byte{})
	words := strings.Fields("open paid packed shipped delivered returned refunded cancelled")
	block := make([]byte, 1<<20)
	for i, blocks, left := 0, 0, size; left > 0; i++ {
		length := min(left, 16_000_000)
		if left > size/2 {
			length = 1 + int(random.ExpFloat64()*50_000)
		}
		sub := filepath.Join(dir, strconv.Itoa(i/100))
		must(t, os.MkdirAll(sub, 0o755))
		f, err := os.Create(filepath.Join(sub, strconv.Itoa(i)))
		must(t, err)
		for left -= length; length > 0; blocks++ {
			n := min(length, 1<<20)
			if block = block[:0]; blocks%3 == 0 {
				block = block[:n]
				_, _ = noise.Read(block) // ChaCha8.Read never fails
			}
			for len(block) < n {
				block = fmt.Appendf(block, "%d\tcustomer%d@example.org\t%s\t%d.99\n", len(block), random.IntN(1e6), words[random.IntN(len(words))], random.IntN(100))
			}
			_, err = f.Write(block[:n])
			must(t, err)
			length -= n
		}
		must(t, f.Close())
	}
}
