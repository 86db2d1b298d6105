package cli

import (
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
)

// readToken returns the token from the flag, else from the file, else from the environment.
func readToken(flag, file string, getenv func(string) string) (string, error) {
	switch {
	case flag != "" && file != "":
		return "", usagef("", "--token and --token-file cannot be used together")
	case flag != "":
		return decodeToken(flag)
	case file != "":
		raw, err := textfile.ReadFile(file, textfile.MaxSetting)
		if err != nil {
			return "", usagef("create the token file with: isonomia token create > FILE", "read token: %v", err)
		}
		if token := strings.TrimSpace(string(raw)); token != "" {
			return token, nil
		}
		return "", usagef("create the token file with: isonomia token create > FILE", "token file %q is empty", file)
	}
	return decodeToken(getenv("ISONOMIA_TOKEN"))
}

// decodeToken cleans a token that came from $(cat FILE). If the file was UTF-16, the shell has dropped its zero bytes, leaving ASCII after an invalid
// byte order mark.
func decodeToken(value string) (string, error) {
	text, err := textfile.Decode([]byte(strings.ToValidUTF8(value, "")))
	return strings.TrimSpace(string(text)), err
}
