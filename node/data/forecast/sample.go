package forecast

import (
	"io"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	// minBytesToSample is the total file size below which reading samples is not worth the time.
	minBytesToSample = 4 << 20
	// minTimedSampleBytes is the smallest sample whose read time is used. Shorter reads measure the scheduler rather than the disk.
	minTimedSampleBytes = 1 << 20
	// maxSamplingTime limits how long samples are read on a slow disk.
	maxSamplingTime = 500 * time.Millisecond

	assumedReadRate     = 500 << 20 // bytes per second
	readOverheadPerFile = 30 * time.Microsecond
)

type readCost struct {
	read        time.Duration // time to read and hash the files
	compression float64       // ratio of stored size to original size
}

// estimateReadCost extrapolates the cost of reading the files from samples. If storedSize is nil, it assumes that the data does not compress.
func estimateReadCost(files *directory.Workload, storedSize func([]byte) int) readCost {
	var rates []float64
	var plain, stored int
	if files.Bytes >= minBytesToSample {
		chunk := make([]byte, tree.AvgChunk)
		deadline := time.Now().Add(maxSamplingTime)
		files.Sample(func(r io.Reader) {
			began := time.Now()
			if began.After(deadline) {
				return
			}
			size := 0
			for n, _ := r.Read(chunk); n > 0; n, _ = r.Read(chunk) {
				tree.PlainName(chunk[:n])
				if size == 0 && storedSize != nil { // Compress only the first chunk of each sample, so that compression hardly affects the measured time.
					plain += n
					stored += storedSize(chunk[:n])
				}
				if size += n; time.Now().After(deadline) {
					break
				}
			}
			if took := time.Since(began); size >= minTimedSampleBytes && took > 0 || size > 0 && took > maxSamplingTime/2 {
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
	return readCost{transferTime(int64(files.Bytes), rate) + time.Duration(files.Files)*readOverheadPerFile, compression}
}
