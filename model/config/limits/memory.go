package limits

// tokenMemory is the peak memory of HCL's parser for one token, in bytes, with a margin. A list of digits takes about 700.
const tokenMemory = 1 << 10

// Memory estimates how many bytes it takes to parse a text. It cannot ask the lexer, which takes most of them.
// Each word, sign
// and line end counts as a token, even in a string: that may be parsed later as a value or a template.
func Memory(text []byte) int64 {
	var tokens int64
	inWord := false
	for _, c := range text {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_'
		if c != ' ' && c != '\t' && !(letter && inWord) {
			tokens++
		}
		inWord = letter
	}
	return tokens * tokenMemory
}
