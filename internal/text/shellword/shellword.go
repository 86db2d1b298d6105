// Package shellword puts text into commands for a POSIX shell.
package shellword

import "strings"

// IsPlain reports whether a shell reads text as one argument, unchanged.
func IsPlain(text string) bool {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:=,+@-"
	return text != "" && strings.Trim(text, plain) == ""
}

// Quote quotes text, if necessary, so that a POSIX shell reads it as one argument.
func Quote(text string) string {
	if IsPlain(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
