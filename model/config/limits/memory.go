package limits

// parserBytesPerToken is the HCL parser's peak memory for one token, with a margin. A list of digits takes about 700 bytes per token.
const parserBytesPerToken = 1 << 10

// Memory estimates how many bytes it takes to parse text. It cannot run the lexer, because that uses most of the memory. Each word, symbol and line
// end counts as a token, even inside a string, which may later be parsed as a value or a template.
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
	return tokens * parserBytesPerToken
}
