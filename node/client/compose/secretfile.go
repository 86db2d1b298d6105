package compose

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ParseSecrets parses an env file whose variables become secrets. It rejects references to variables that the file does not set: usually that is a
// dollar sign in a password, which would be truncated. Errors quote nothing from the file, because even a name may be part of a key.
func ParseSecrets(raw []byte) (map[string]string, error) {
	text, err := textfile.Decode(raw)
	if err != nil {
		return nil, err
	}
	env, unset, expanded := map[string]string{}, rand.Text(), 0
	err = dotenv.ParseWithFormat(strings.NewReader(string(text)+"\n"), "", env, func(name string) (string, bool) {
		value, ok := env[name]
		if expanded += len(value); !ok || expanded > maxExpandedBytes {
			return unset, true
		}
		return value, true
	}, "")
	const remedy = "write NAME=VALUE, close all quotes, and put a value with a dollar sign in single quotes"
	switch {
	case expanded > maxExpandedBytes:
		return nil, fmt.Errorf("the variables expand to more than %d MiB", maxExpandedBytes>>20)
	case err != nil && errorLinePattern().MatchString(err.Error()):
		return nil, fmt.Errorf("line %d cannot be read: %s", errorPosition("", err).Line, remedy)
	case err != nil:
		return nil, errors.New("a value cannot be read: " + remedy)
	}
	for _, name := range state.SortedKeys(env) {
		switch value := env[name]; {
		case strings.Contains(value, unset):
			return nil, fmt.Errorf("line %d uses a variable that the file does not set: %s", lineNumberOfAssignment(text, name), remedy)
		case !state.ValidSecret(name):
			return nil, fmt.Errorf("line %d: the name of a secret must begin with a letter, and have at most %d letters, digits, hyphens and underscores", lineNumberOfAssignment(text, name), state.MaxNameLength)
		case len(value) > state.MaxSecret:
			return nil, fmt.Errorf("line %d: the value of a secret can have at most %d KB", lineNumberOfAssignment(text, name), state.MaxSecret>>10)
		}
	}
	return env, nil
}

// lineNumberOfAssignment returns the number of the last line of an env file that assigns the named variable.
func lineNumberOfAssignment(text []byte, name string) (number int) {
	for i, line := range strings.Split(string(text), "\n") {
		key := strings.TrimPrefix(strings.TrimSpace(line), "export ")
		if key != "" && strings.TrimSpace(key[:strings.IndexAny(key+"=", "=:")]) == name {
			number = i + 1
		}
	}
	return number
}
