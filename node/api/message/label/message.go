package label

import (
	"strconv"
	"strings"
)

// wordSeparators end a word. A path, a quoted name and NAME@3 stay single words, so they are never mistaken for a service's name.
const wordSeparators = " \n,;:()"

// In returns a message with Compose names (labels) in place of generated ones. It looks up whole words, and leaves suggested commands alone.
func (s Set) In(message string) string {
	if !s.Compose {
		return message
	}
	message, output, hasOutput := strings.Cut(message, quotedOutputPrefix)
	var out, previous string
	inCommand := false
	for message != "" {
		word, separator, rest := nextWord(message)
		inCommand = inCommand || word == "isonomia"
		if inCommand || strings.HasPrefix(previous, "--") {
			out += word
		} else {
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
	if label := s.Services[word]; label != "" {
		if previous == "volume" || previous == "package" || previous == "service" { // drop the preceding noun, because the label already begins with the right one
			message = strings.TrimSuffix(message, previous+" ")
		}
		return message + label
	}
	if service, port, _ := strings.Cut(word, "."); s.ContainerPort(port) != 0 {
		return message + service + ":" + strconv.Itoa(s.ContainerPort(port))
	}
	switch number := s.ContainerPort(word); {
	case number != 0 && previous == "port":
		return message + strconv.Itoa(number)
	case number != 0 && strings.HasSuffix(message, "("):
		return message + "for port " + strconv.Itoa(number)
	}
	return message + word
}
