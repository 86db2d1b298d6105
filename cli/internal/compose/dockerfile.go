package compose

import (
	"fmt"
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

// impliedFile stands for Options.Implied in messages.
const impliedFile = "(the implied compose.yaml)"

// ForDockerfile returns a Compose file that builds and runs its directory. It publishes the port, unless that is 0.
func ForDockerfile(port int) string {
	text := "services:\n  app:\n    build: .\n"
	if port != 0 {
		text += fmt.Sprintf("    ports: [\"%d:%[1]d\"]\n", port)
	}
	return text
}

func (p *Project) textOf(file string) ([]byte, error) {
	if file == impliedFile {
		return []byte(p.implied), nil
	}
	return readText(file)
}
