package words

import (
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
)

// Nearest finds the candidate that was probably meant by word; "" when none is close.
func Nearest(word string, candidates []string) string {
	best, bestDistance := "", max(1, len(word)/3)+1
	for _, c := range candidates {
		d := suggest.Distance([]rune(word), []rune(c), bestDistance)
		if len(word) >= 3 && strings.HasPrefix(c, word) {
			d = min(d, 1)
		}
		if d < bestDistance {
			best, bestDistance = c, d
		}
	}
	return best
}
