package dbserver

import "strconv"

const (
	// Damaged is recorded instead of a content digest for a database that cannot be dumped.
	Damaged = "damaged"
	// DamagedStem is the common prefix of all suffixes that DamagedSuffix returns.
	DamagedStem = ".da"
)

// DamagedSuffix returns the first of ".damaged", ".damaged2" and so on that is not taken. It shortens the word so that
// the suffix has at most room bytes, which are at least 8.
func DamagedSuffix(room int, taken func(suffix string) bool) string {
	const word = "." + Damaged
	suffix := word
	for n := 2; taken(suffix); n++ {
		number := strconv.Itoa(n)
		suffix = word[:min(len(word), room-len(number))] + number
	}
	return suffix
}
