package accesslog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

const (
	// MaxSize is how much of the disk a log takes. Each segment may exceed its share by one batch for each writer.
	MaxSize      = keptSegments * segmentSize
	segmentSize  = 4 << 20
	keptSegments = 16
	segmentName  = "access.%09d.log"
)

func segmentPath(dir string, n int) string { return filepath.Join(dir, fmt.Sprintf(segmentName, n)) }

// segments returns the numbers of a log's segments, oldest first.
func segments(dir string) ([]int, error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var numbers []int
	for _, f := range files {
		var n int
		if _, err := fmt.Sscanf(f.Name(), segmentName, &n); err == nil && f.Type().IsRegular() && f.Name() == fmt.Sprintf(segmentName, n) {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}
