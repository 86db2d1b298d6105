package previews

import (
	"cmp"
	"net/url"
	"regexp"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// login matches a URL with a user, and a connection string with a password. One of its groups is the password, if there is one.
var login = regexp.MustCompile(`^[\w+:]+://[^/:]*(?::([^/]*))?@|(?i)(?:^|[?&; ])(?:password|pwd)='?([^&; ']+)`)

// HasLogin reports whether a value is a URL or a connection string that logs in.
func HasLogin(value string) bool { return login.MatchString(value) }

// passwordIn returns the password of a URL or a connection string, or "".
func passwordIn(value string) (password string) {
	for _, found := range login.FindAllStringSubmatch(value, -1) {
		password = cmp.Or(password, found[1], found[2])
	}
	return password
}

// withoutEscapes makes a password equal to the form that it has in a URL.
func withoutEscapes(password string) string {
	decoded, _ := url.PathUnescape(password) // "" if it has a percent sign that is no escape
	return cmp.Or(decoded, password)
}

// SharedCredentials returns the names of those of a copy's credentials that its source also has, under any name, and alone or in a URL.
func SharedCredentials(ofCopy, ofSource map[string][]byte) (shared []string) {
	passwords := map[string]bool{}
	for name, value := range ofSource {
		if !state.IsSealedText(name) { // the copy has the texts of the Compose files too
			passwords[withoutEscapes(cmp.Or(passwordIn(string(value)), string(value)))] = true
		}
	}
	for _, name := range state.SortedKeys(ofCopy) {
		value := string(ofCopy[name])
		if value != "" && (value == string(ofSource[name]) || passwords[withoutEscapes(cmp.Or(passwordIn(value), value))]) {
			shared = append(shared, name)
		}
	}
	return shared
}
