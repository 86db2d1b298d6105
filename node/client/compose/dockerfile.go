package compose

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// DockerfileBuild returns a build of file with its directory as the context, or nil if file is not a Dockerfile.
func DockerfileBuild(file, tag string) *Build {
	if !regexp.MustCompile(`(?i)(^|\.)(docker|container)file($|\.)`).MatchString(filepath.Base(file)) || !isFile(file) || isBinary(file) {
		return nil
	}
	file = absPath(file)
	return &Build{Tag: tag, Context: filepath.Dir(file), flags: []string{"--file=" + file}}
}

func isBinary(file string) bool {
	const enough = 4 << 10
	f, err := os.Open(file)
	if err != nil {
		return false // the image builder will report the error
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, enough))
	return slices.Contains(head, 0)
}

// generatedComposeFileName is the file name that messages use for the generated Compose text in Options.Implied.
const generatedComposeFileName = "(the implied compose.yaml)"

// ForDockerfile returns a Compose file that builds and runs the Dockerfile in the project directory. It publishes port, unless port is 0.
func ForDockerfile(port int) string {
	text := "services:\n  app:\n    build: .\n"
	if port != 0 {
		text += fmt.Sprintf("    ports: [\"%d:%[1]d\"]\n", port)
	}
	return text
}

func (p *Project) readComposeText(file string) ([]byte, error) {
	if file == generatedComposeFileName {
		return []byte(p.impliedText), nil
	}
	return readTextFile(file)
}
