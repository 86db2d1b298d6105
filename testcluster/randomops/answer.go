package randomops

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Process names one run of a service's program.
type Process string

// Answer is what a service says about itself. testcluster/recordservice describes its text.
type Answer struct {
	Version Version
	Process Process
	// Files is empty if the service's configuration files are those of the version, and otherwise says what they are.
	Files   string
	Records map[Data]Records // of each of its own places
	// Writers has, for those places and for those behind another service, the process that has written to it.
	Writers map[Data]Process
}

// ParseAnswer reads all that a service has sent on a connection.
func ParseAnswer(text string) (Answer, error) {
	body, whole := strings.CutSuffix(text, "\nend\n")
	lines := strings.Split(body, "\n")
	first, files, _ := strings.Cut(lines[0], " ")
	version, err := strconv.Atoi(first)
	if !whole || err != nil {
		return Answer{}, fmt.Errorf("incomplete answer %q", text)
	}
	a := Answer{Version: Version(version), Records: map[Data]Records{}, Writers: map[Data]Process{}}
	if files != first+" only-"+first {
		a.Files = files
	}
	for _, line := range lines[1:] {
		words := strings.Fields(line)
		name, process := Data(words[1]), Process(words[2])
		if a.Writers[name] = process; words[0] != "own" {
			continue
		}
		var records Records
		for _, word := range words[3:] {
			n, err := strconv.Atoi(word)
			if err != nil {
				return Answer{}, fmt.Errorf("%s has the damaged record %q", name, word)
			}
			records = append(records, n)
		}
		slices.Sort(records)
		a.Process, a.Records[name] = process, records
	}
	return a, nil
}
