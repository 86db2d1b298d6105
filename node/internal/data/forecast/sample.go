package forecast

import (
	"io"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	// leastSampled is the size of files below which no sample is worth its reading.
	leastSampled = 4 << 20
	// leastTimed is the size of a sample below which its time says more about the scheduler than about the disk.
	leastTimed = 1 << 20
	// longestSampling bounds the reading of samples on a slow disk.
	longestSampling = 500 * time.Millisecond

	assumedReadRate = 500 << 20 // bytes a second
	timePerFile     = 30 * time.Microsecond
)

// cost is what it takes to read some files.
type cost struct {
	read        time.Duration // with hashing them
	compression float64       // stored bytes for each of theirs
}

// measure extrapolates from samples. Without storedSize it assumes that nothing compresses.
func measure(files *directory.Workload, storedSize func([]byte) int) cost {
	var rates []float64
	var plain, stored int
	if files.Bytes >= leastSampled {
		chunk := make([]byte, tree.AvgChunk)
		deadline := time.Now().Add(longestSampling)
		files.Sample(func(r io.Reader) {
			began := time.Now()
			if began.After(deadline) {
				return
			}
			size := 0
			for n, _ := r.Read(chunk); n > 0; n, _ = r.Read(chunk) {
				tree.PlainName(chunk[:n])
				if size == 0 && storedSize != nil { // one chunk of each sample, which adds little to its time
					plain += n
					stored += storedSize(chunk[:n])
				}
				if size += n; time.Now().After(deadline) {
					break
				}
			}
			if took := time.Since(began); size >= leastTimed && took > 0 || size > 0 && took > longestSampling/2 {
				rates = append(rates, float64(size)/took.Seconds())
			}
		})
	}
	rate, compression := float64(assumedReadRate), 1.0
	if slices.Sort(rates); len(rates) > 0 {
		rate = rates[len(rates)/2]
	}
	if plain > 0 {
		compression = float64(stored) / float64(plain)
	}
	return cost{timeFor(int64(files.Bytes), rate) + time.Duration(files.Files)*timePerFile, compression}
}
