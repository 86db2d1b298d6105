package label

import (
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

// wordSeparators end a word. A path stays a single word, so no part of it is mistaken for a service's name.
const wordSeparators = " \n,;:()"

// In returns a message with Compose names (labels) in place of generated ones. It looks up whole words. A suggested command gets the names that it accepts.
func (s Set) In(message string) string {
	if !s.Compose {
		return message
	}
	message, output, hasOutput := strings.Cut(message, quotedOutputPrefix)
	var out, previous, command string
	inCommand := false
	for message != "" {
		word, separator, rest := nextWord(message)
		if word == "isonomia" {
			inCommand, command = true, ""
		} else if previous == "isonomia" {
			command = word
		}
		switch {
		case slices.Contains(beforeOtherNames, previous), strings.HasSuffix(out, explicitVolumePrefix):
			out += word
		case previous == "--import":
			out += s.argument(word, true)
		case inCommand || strings.HasPrefix(previous, "--"):
			out += s.argument(word, inCommand && slices.Contains(dataCommands, command))
		default:
			out = s.appendWord(out, previous, word)
		}
		out += separator
		inCommand = inCommand && !endsClause(separator)
		previous = word
		message = rest
	}
	if hasOutput {
		return out + quotedOutputPrefix + output
	}
	return out
}

// beforeOtherNames are the words that precede names of other things than services.
var beforeOtherNames = []string{"system", "System", "project", "node", "remote", "secret", "--system", "--from-system", "--context", "--node", "--remote", "--to"}

// dataCommands resolve their arguments with ResolveData.
var dataCommands = []string{"snapshot", "snapshots", "restore", "drill", "backup", "promote"}

// argument returns a word of a suggested command, such as volume-db@3 or volume-db=PATH, with the Compose name.
func (s Set) argument(word string, isForData bool) string {
	service := word[:strings.IndexAny(word+"@", "@=")]
	if !s.isGenerated(service) {
		return word
	}
	name := s.ExplicitName(service)
	if isForData {
		name = s.Name(service)
	}
	return shellword.Quote(name) + word[len(service):]
}

// isGenerated reports whether a word is a name that the translation has made. The service Data leaves the word "data" alone.
func (s Set) isGenerated(word string) bool {
	return s.Services[word] != "" && strings.Contains(word, "-")
}

// quotedOutputPrefix precedes a program's quoted output at the end of a message.
const quotedOutputPrefix = "last output: "

func nextWord(text string) (word, separator, rest string) {
	end := strings.IndexAny(text, wordSeparators)
	if end < 0 {
		end = len(text)
	}
	word = strings.TrimRight(text[:end], ".?")
	rest = strings.TrimLeft(text[end:], wordSeparators)
	return word, text[len(word) : len(text)-len(rest)], rest
}

func endsClause(separator string) bool {
	return strings.ContainsAny(separator, "\n;)") || strings.HasPrefix(separator, ". ") || strings.HasPrefix(separator, ", ")
}

// appendWord adds a word or its label to a message whose last word is previous.
func (s Set) appendWord(message, previous, word string) string {
	name, owner := strings.CutSuffix(word, "'s")
	name, ending := strings.Trim(name, `"`), ""
	if owner {
		ending = "'s"
	}
	if s.IsStorage(name) && (word == name+ending || word == strconv.Quote(name)+ending) {
		if previous == "volume" || previous == "package" || previous == "service" { // drop the preceding noun, because the label already begins with the right one
			message = strings.TrimSuffix(message, previous+" ")
		}
		return message + s.Of(name) + ending
	}
	if service, hasType := strings.CutSuffix(word, "/volume"); hasType && s.IsStorage(service) { // as in SERVICE/TYPE
		return message + s.Of(service)
	}
	if service, _, _ := strings.Cut(name, "@"); s.isGenerated(service) && (previous != "volume" || service != name) {
		return message + strings.Replace(word, service, s.Name(service), 1)
	}
	if service, port, _ := strings.Cut(word, "."); s.ContainerPort(port) != 0 {
		return message + s.Of(service) + ":" + strconv.Itoa(s.ContainerPort(port))
	}
	switch number := s.ContainerPort(word); {
	case number != 0 && (previous == "port" || strings.HasSuffix(message, ":")):
		return message + strconv.Itoa(number)
	case number != 0 && strings.HasSuffix(message, "("):
		return message + "for port " + strconv.Itoa(number)
	}
	return message + word
}
