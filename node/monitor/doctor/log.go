package doctor

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// LogRecord holds the fields of one log line of the agent, the keeper (process supervisor) or the proxy.
type LogRecord map[string]string

// These are the log keys that a support Bundle copies, and those that it redacts. Other keys are dropped. Messages (msg) are constant strings.
var (
	shareableLogKeys = []string{"time", "level", "msg", "node", "id", "service", "instance", "type", "phase", "attempt", "generation", "pid", "port",
		"address", "version", "term", "index", "server", "act", "took", "cgroups", "limits", "signal"}
	causeKeys = []string{"err", "error", "reason", "why"}
)

// parseAndRedactLog parses a log/slog log (text or JSON), and keeps only the parts that are safe to share.
func parseAndRedactLog(text string) (records []LogRecord) {
	for _, line := range newestRecords(slices.Collect(strings.Lines(text))) {
		fields, r := parseLogLine(strings.TrimSpace(line)), LogRecord{}
		// net/http's log messages are not constant strings: they may contain the value of a panic.
		if fields["time"] == "" || fields["level"] == "" || strings.HasPrefix(fields["msg"], "http") {
			fields = map[string]string{"msg": redact(line)}
		}
		for key, value := range fields {
			if slices.Contains(shareableLogKeys, key) {
				r[key] = value
			} else if slices.Contains(causeKeys, key) {
				r[key] = redact(value)
			}
		}
		records = append(records, r)
	}
	return records
}

// parseLogLine returns the fields of a log/slog line (text or JSON), or nil if the line is not a complete record.
func parseLogLine(line string) map[string]string {
	fields := map[string]string{}
	if object := map[string]any{}; json.Unmarshal([]byte(line), &object) == nil {
		for key, value := range object {
			if n, ok := value.(float64); ok {
				value = strconv.FormatFloat(n, 'f', -1, 64)
			}
			fields[key] = fmt.Sprint(value)
		}
		return fields
	}
	if !strings.HasPrefix(line, "time=") {
		return nil
	}
	for line != "" {
		key, rest, ok := strings.Cut(line, "=")
		if !ok {
			return nil
		}
		if !strings.HasPrefix(rest, `"`) {
			fields[key], line, _ = strings.Cut(rest, " ")
			continue
		}
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil {
			return nil
		}
		fields[key], _ = strconv.Unquote(quoted) // unquoting cannot fail, because strconv.QuotedPrefix has validated the text
		line = strings.TrimPrefix(rest[len(quoted):], " ")
	}
	return fields
}
