package logging

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Origin says who has written a log.
type Origin struct {
	Project string `json:"project"`
	Service string `json:"service"`
	Node    string `json:"node"`
	Index   int    `json:"index,omitempty"` // of the replica on its node
}

func (o Origin) containerName() string {
	return fmt.Sprintf("%s-%s-%d", o.Project, o.Service, o.Index+1)
}

// containerID has the form of Docker's. It stays the same when the container is replaced, as the log does.
func (o Origin) containerID() string {
	sum := sha256.Sum256([]byte(o.containerName() + "@" + o.Node))
	return hex.EncodeToString(sum[:])
}

const (
	shortIDLength = 12
	defaultTag    = "{{.Name}}" // Docker's is the container's id, which tells a reader nothing
)

// TagFields are the placeholders of a tag, without their braces.
var TagFields = []string{".Name", ".ID", ".FullID", ".Project", ".Service", ".Node", ".Hostname", ".DaemonName"}

func (o Origin) tag(template string) string {
	id := o.containerID()
	values := []string{o.containerName(), id[:shortIDLength], id, o.Project, o.Service, o.Node, o.Node, "isonomia"}
	for i, field := range TagFields {
		template = FillTag(template, field, values[i])
	}
	return template
}

// FillTag puts a value in the place of one of a tag's placeholders.
func FillTag(template, field, value string) string {
	var filled strings.Builder
	for {
		before, rest, _ := strings.Cut(template, "{{")
		inner, after, isClosed := strings.Cut(rest, "}}")
		if !isClosed {
			return filled.String() + template
		}
		if strings.TrimSpace(inner) == field {
			filled.WriteString(before + value)
		} else {
			filled.WriteString(before + "{{" + inner + "}}")
		}
		template = after
	}
}

func checkTag(template string) error {
	if strings.Contains(Origin{}.tag(template), "{{") {
		return errors.New("a tag can have only the placeholders {{" + strings.Join(TagFields, "}}, {{") + "}}")
	}
	return nil
}

// Severity is that of syslog.
type Severity int

// The severities of lines. Those of the two streams are Docker's.
const (
	Stderr Severity = 3
	Loss   Severity = 4 // the node's own note about lines that are missing
	Stdout Severity = 6
)

// Entry is one line of a log.
type Entry struct {
	At       time.Time
	Severity Severity
	Text     string
	Cut      bool // the line goes on in the next entry of its stream
}

// Encoder makes the messages of one log.
type Encoder struct {
	settings Settings
	header   string // the part of each message that never changes
}

// structuredDataID has the enterprise number that RFC 5612 sets aside for those who have none.
const structuredDataID = "isonomia@32473"

// NewEncoder returns the encoder for a log. pid is that of the sender.
func NewEncoder(s Settings, o Origin, pid int) Encoder {
	tag := o.tag(s.Tag)
	tag = tag[:min(len(tag), maxOptionBytes)]
	word := strings.ReplaceAll(tag, " ", "_") // a space ends a field of syslog's header
	var header string
	switch s.Format {
	case Journal:
		id := o.containerID()
		header = fmt.Sprintf("SYSLOG_IDENTIFIER=%s\nCONTAINER_TAG=%[1]s\nCONTAINER_NAME=%s\nCONTAINER_ID=%s\nCONTAINER_ID_FULL=%s\nISONOMIA_PROJECT=%s\nISONOMIA_SERVICE=%s\nISONOMIA_NODE=%s\n",
			tag, o.containerName(), id[:shortIDLength], id, o.Project, o.Service, o.Node)
	case Local:
		header = fmt.Sprintf(" %s[%d]: ", word, pid)
	case RFC3164:
		header = fmt.Sprintf(" %s %s[%d]: ", o.Node, word, pid)
	case RFC5424, RFC5424Micro:
		header = fmt.Sprintf(" %s %s %d - [%s project=%q service=%q node=%q] ", o.Node, word, pid, structuredDataID, o.Project, o.Service, o.Node)
	}
	return Encoder{s, header}
}

const (
	// maxDatagramText leaves room for the longest header in a UDP datagram.
	maxDatagramText = 56 << 10
	// maxCountedText keeps a frame of RFC 5425 below 200,000 bytes. After a longer one, rsyslog no longer finds the ends of messages.
	maxCountedText = 188 << 10
)

// countsOctets reports whether each message begins with its length, as RFC 5425 has it.
func (s Settings) countsOctets() bool {
	return s.Transport == TLS && (s.Format == RFC5424 || s.Format == RFC5424Micro)
}

// Messages returns the message for a line, framed for a stream or as a datagram. Only a line that is too long for its transport makes several.
func (e Encoder) Messages(l Entry, isStream bool) (all [][]byte) {
	text := strings.TrimSuffix(l.Text, "\r") // a terminal ends each line with it
	if e.settings.Format == Journal {
		return [][]byte{e.journalMessage(l, text)}
	}
	text = lineBreakEscaper.Replace(text)
	limit := len(text)
	if !isStream {
		limit = maxDatagramText
	} else if e.settings.countsOctets() {
		limit = maxCountedText
	}
	for len(text) > limit {
		end := limit
		for end > limit-utf8.UTFMax && !utf8.RuneStart(text[end]) {
			end--
		}
		all, text = append(all, e.syslogMessage(l, text[:end], isStream)), text[end:]
	}
	return append(all, e.syslogMessage(l, text, isStream))
}

// lineBreakEscaper writes the bytes at which some receivers end a message as rsyslog shows them.
var lineBreakEscaper = strings.NewReplacer("\x00", "#000", "\n", "#012", "\r", "#015")

const microsecondLayout = "2006-01-02T15:04:05.000000Z07:00"

func (e Encoder) syslogMessage(l Entry, text string, isStream bool) []byte {
	s := e.settings
	b := append(make([]byte, 0, 48+len(e.header)+len(text)), '<')
	b = append(strconv.AppendInt(b, int64(s.Facility*8+int(l.Severity)), 10), '>')
	layout := time.Stamp
	switch s.Format {
	case RFC5424:
		b, layout = append(b, "1 "...), time.RFC3339
	case RFC5424Micro:
		b, layout = append(b, "1 "...), microsecondLayout
	default:
	}
	b = append(append(l.At.AppendFormat(b, layout), e.header...), text...)
	switch {
	case s.countsOctets():
		return append([]byte(strconv.Itoa(len(b))+" "), b...)
	case isStream:
		return append(b, '\n')
	}
	return b
}

func (e Encoder) journalMessage(l Entry, text string) []byte {
	b := append(make([]byte, 0, 128+len(e.header)+len(text)), e.header...)
	b = strconv.AppendInt(append(b, "PRIORITY="...), int64(l.Severity), 10)
	b = l.At.UTC().AppendFormat(append(b, "\nSYSLOG_TIMESTAMP="...), time.RFC3339Nano) // the journal's own time is that of the arrival
	if l.Cut {
		b = append(b, "\nCONTAINER_PARTIAL_MESSAGE=true"...)
	}
	b = binary.LittleEndian.AppendUint64(append(b, "\nMESSAGE\n"...), uint64(len(text))) // the form that takes any bytes
	return append(append(b, text...), '\n')
}
