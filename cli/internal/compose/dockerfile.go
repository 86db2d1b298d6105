package compose

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// DockerfileBuild returns the build of a Dockerfile that has its directory as the context, or nil if the file is none.
func DockerfileBuild(file, tag string) *Build {
	if !regexp.MustCompile(`(?i)(^|\.)(docker|container)file($|\.)`).MatchString(filepath.Base(file)) || !isFile(file) || isBinary(file) {
		return nil
	}
	file = absolute(file)
	return &Build{Tag: tag, Context: filepath.Dir(file), flags: []string{"--file=" + file}}
}

// isBinary tells an archive such as dockerfile.tar from a text.
func isBinary(file string) bool {
	const enough = 4 << 10
	f, err := os.Open(file)
	if err != nil {
		return false // the builder says why
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, enough))
	return slices.Contains(head, 0)
}
