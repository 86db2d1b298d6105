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
	segmentSize       = 4 << 20
	keptSegments      = 16
	segmentNameFormat = "access.%09d.log"
)

func segmentPath(dir string, n int) string {
	return filepath.Join(dir, fmt.Sprintf(segmentNameFormat, n))
}

func listSegments(dir string) ([]int, error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var numbers []int
	for _, f := range files {
		var n int
		if _, err := fmt.Sscanf(f.Name(), segmentNameFormat, &n); err == nil && f.Type().IsRegular() && f.Name() == fmt.Sprintf(segmentNameFormat, n) {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}
