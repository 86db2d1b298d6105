package api

import (
	"slices"
	"strings"
)

// EventAudit is the kind of the entries of the audit log.
const EventAudit = "audit"

// AuditOutcome says how a request in the audit log ended.
type AuditOutcome string

// Values of AuditOutcome.
const (
	AuditDone     AuditOutcome = "done"
	AuditFailed   AuditOutcome = "failed"
	AuditRefused  AuditOutcome = "refused"  // the sender lacks the right
	AuditAccepted AuditOutcome = "accepted" // the work went on after the answer, and its result is not known
	AuditUnknown  AuditOutcome = "unknown"  // the client left before the result was known
)

// AuditOutcomes returns all values of AuditOutcome.
func AuditOutcomes() []AuditOutcome {
	return []AuditOutcome{AuditDone, AuditFailed, AuditRefused, AuditAccepted, AuditUnknown}
}

// ParseAuditOutcomes reads a list of outcomes with commas between them. An empty text is an empty list.
func ParseAuditOutcomes(text string) (all []AuditOutcome, err error) {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		if !slices.Contains(AuditOutcomes(), AuditOutcome(word)) {
			return nil, &Error{Code: CodeUsage, Message: "no request has the outcome " + word, Hint: "Use done, failed, refused, accepted or unknown."}
		}
		all = append(all, AuditOutcome(word))
	}
	return all, nil
}

// WithOutcome returns the event with its Outcome set, if it is an audit entry of an earlier release, which has the outcome only in its Message.
func (e Event) WithOutcome() Event {
	switch {
	case e.Kind != EventAudit || e.Outcome != "":
	case strings.Contains(e.Message, ": refused: "):
		e.Outcome = AuditRefused
	case strings.HasSuffix(e.Message, ": done"):
		e.Outcome = AuditDone
	default:
		e.Outcome = AuditFailed
	}
	return e
}

// Replaces reports whether an audit entry is a newer version of an earlier entry of the same node.
func (e Event) Replaces(earlier Event) bool {
	return !e.First.IsZero() && e.First.Equal(earlier.First) && e.By == earlier.By
}

// hasWords reports whether each word of a search occurs in the event, in any case.
func (e Event) hasWords(search string) bool {
	if search == "" {
		return true
	}
	// The Compose service my_app is stored as my-app.
	fold := func(text string) string { return strings.ReplaceAll(strings.ToLower(text), "_", "-") }
	text := fold(strings.Join([]string{e.Message, e.Summary, e.System, e.Service, e.Node, e.By, e.Owner, e.From}, " "))
	return !slices.ContainsFunc(strings.Fields(fold(search)), func(word string) bool { return !strings.Contains(text, word) })
}
