package pgserver

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// uncheckedFile lists the timelines that a primary has left without knowing whether a replica had more of them.
const uncheckedFile = "isonomia_unchecked"

// maxUnchecked bounds that list. A replica that was away for longer has long been replaced.
const maxUnchecked = 100

// Branch implements engine.Server.
func (s Server) Branch(unchecked uint32) error {
	if was := s.unchecked(); unchecked != 0 && !slices.Contains(was, unchecked) {
		list := fmt.Sprint(append(was[max(0, len(was)-maxUnchecked):], unchecked))
		if err := s.WriteData(uncheckedFile, strings.Trim(list, "[]")+"\n"); err != nil {
			return err
		}
	}
	return s.WriteData(promotingFile, "")
}

func (l Layout) unchecked() (timelines []uint32) {
	text, _ := l.note(uncheckedFile) // most servers have none
	for word := range strings.FieldsSeq(text) {
		if timeline, err := strconv.ParseUint(word, 10, 32); err == nil {
			timelines = append(timelines, uint32(timeline))
		}
	}
	return timelines
}

// Fork implements engine.Server.
func (s Server) Fork(history string) error {
	return s.WriteData(lineageFile, fmt.Sprintf("%.13X\n", sha256.Sum256([]byte(history))))
}
