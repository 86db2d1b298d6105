package pgserver

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// uncheckedTimelinesFile lists the timelines that a primary has left without knowing whether a replica had more WAL on them.
const uncheckedTimelinesFile = "isonomia_unchecked"

// maxUncheckedTimelines limits the length of uncheckedTimelinesFile. A replica that missed more timelines has long been replaced.
const maxUncheckedTimelines = 100

// Branch implements engine.Server.
func (s Server) Branch(unchecked uint32) error {
	if was := s.uncheckedTimelines(); unchecked != 0 && !slices.Contains(was, unchecked) {
		list := fmt.Sprint(append(was[max(0, len(was)-maxUncheckedTimelines):], unchecked))
		if err := s.WriteData(uncheckedTimelinesFile, strings.Trim(list, "[]")+"\n"); err != nil {
			return err
		}
	}
	return s.WriteData(promotionMarkerFile, "")
}

func (l Layout) uncheckedTimelines() (timelines []uint32) {
	text, _ := l.readSmallFile(uncheckedTimelinesFile) // the error is ignored, because most servers have no such file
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
