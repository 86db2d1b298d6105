package state

import (
	"maps"
	"time"
)

// ReceiverKind is the channel over which alerts are delivered, such as a webhook or mail.
type ReceiverKind string

// The channels over which alerts can be delivered.
const (
	ReceiverWebhook      ReceiverKind = "webhook"
	ReceiverSlack        ReceiverKind = "slack"
	ReceiverDiscord      ReceiverKind = "discord"
	ReceiverNtfy         ReceiverKind = "ntfy"
	ReceiverMail         ReceiverKind = "mail"
	ReceiverAlertmanager ReceiverKind = "alertmanager"
	ReceiverCommand      ReceiverKind = "command"
	ReceiverHeartbeat    ReceiverKind = "heartbeat"
)

// Receiver is a destination for alerts, such as a chat, mailbox or webhook.
type Receiver struct {
	Name     string       `cbor:"1,keyasint"`
	Kind     ReceiverKind `cbor:"2,keyasint"`
	Box      []byte       `cbor:"3,keyasint"`           // the receiver's address and credentials, encrypted so that only managers can read them
	Severity string       `cbor:"4,keyasint"`           // the lowest severity that the receiver is notified of
	Systems  []string     `cbor:"5,keyasint,omitempty"` // only alerts of these systems are sent; empty means all systems and the cluster itself
	Muted    bool         `cbor:"6,keyasint,omitempty"`
	By       string       `cbor:"7,keyasint"`
	At       time.Time    `cbor:"8,keyasint"`

	Failure ReceiverFailure `cbor:"9,keyasint,omitzero"`
}

// ReceiverFailure says why deliveries to a receiver fail. It is zero if the last delivery succeeded.
type ReceiverFailure struct {
	Reason string    `cbor:"1,keyasint"`
	Since  time.Time `cbor:"2,keyasint"`
}

// Silence suppresses the alerts that match all of its non-empty fields.
type Silence struct {
	ID      string    `cbor:"1,keyasint"`
	Code    string    `cbor:"2,keyasint,omitempty"`
	System  string    `cbor:"3,keyasint,omitempty"`
	Service string    `cbor:"4,keyasint,omitempty"`
	Node    string    `cbor:"5,keyasint,omitempty"` // node name, not id
	Alert   string    `cbor:"6,keyasint,omitempty"` // alert id
	Until   time.Time `cbor:"7,keyasint"`
	Why     string    `cbor:"8,keyasint,omitempty"`
	By      string    `cbor:"9,keyasint"`
	At      time.Time `cbor:"10,keyasint"`
}

// Delivery is the progress of notifying one receiver of an alert.
type Delivery int

// The stages of sending an alert to one receiver. In either stage, the receiver must also be notified when the alert is resolved.
const (
	DeliveryOwed Delivery = 1 // recorded before the first attempt to send the notification
	DeliveryDone Delivery = 2
)

// Alert records the recent history of one problem, and which receivers have been notified of it.
type Alert struct {
	ID string `cbor:"1,keyasint"`
	// Revision is the log index of the last change. An update is refused unless it carries the current revision.
	Revision uint64 `cbor:"2,keyasint"`

	Code     string `cbor:"3,keyasint"`
	Severity string `cbor:"4,keyasint"`
	System   string `cbor:"5,keyasint,omitempty"`
	Service  string `cbor:"6,keyasint,omitempty"`
	Node     string `cbor:"7,keyasint,omitempty"` // node name, not id
	Subject  string `cbor:"8,keyasint,omitempty"`
	Message  string `cbor:"9,keyasint"`
	Hint     string `cbor:"10,keyasint,omitempty"`

	Appearances int       `cbor:"11,keyasint"`
	First       time.Time `cbor:"12,keyasint"`          // when the problem first appeared
	Came        time.Time `cbor:"13,keyasint"`          // when the problem last appeared
	Gone        time.Time `cbor:"14,keyasint,omitzero"` // when the problem disappeared; zero while it persists

	// The remaining fields describe the most recent firing of the alert.
	Started    time.Time           `cbor:"15,keyasint,omitzero"` // when the problem began
	Fired      time.Time           `cbor:"16,keyasint,omitzero"`
	Resolved   time.Time           `cbor:"17,keyasint,omitzero"`
	Deliveries map[string]Delivery `cbor:"18,keyasint,omitempty"` // by receiver name; an entry stays until the receiver is notified of the resolution
}

// Firing reports whether the alert has fired and is not resolved.
func (a Alert) Firing() bool { return !a.Fired.IsZero() && a.Resolved.IsZero() }

// AlertTiming has the intervals and delays of alerting. The zero value selects the defaults.
type AlertTiming struct {
	Check     time.Duration `cbor:"1,keyasint"` // interval between checks for problems
	Delay     time.Duration `cbor:"2,keyasint"` // how long a problem must last before its alert fires
	Group     time.Duration `cbor:"3,keyasint"` // how long a notification waits, so that others can be sent with it
	Repeat    time.Duration `cbor:"4,keyasint"` // interval between reminders
	Resolve   time.Duration `cbor:"5,keyasint"` // how long a problem must be gone before its alert is resolved
	Flap      time.Duration `cbor:"6,keyasint"` // a problem that returns within this time counts as flapping
	Heartbeat time.Duration `cbor:"7,keyasint"` // interval between calls to a heartbeat URL or to Alertmanager
}

// ConfigureAlerts is the command with which a user changes the alert settings. Exactly one field is set.
type ConfigureAlerts struct {
	SetReceiver    *Receiver   `cbor:"1,keyasint,omitempty"` // the receiver to add or replace
	RemoveReceiver string      `cbor:"2,keyasint,omitempty"`
	Mute           string      `cbor:"3,keyasint,omitempty"` // name of the receiver to mute
	Unmute         string      `cbor:"4,keyasint,omitempty"`
	AddSilence     Silence     `cbor:"5,keyasint,omitzero"` // adding a silence also deletes the silences that had expired when it was created
	EndSilence     string      `cbor:"6,keyasint,omitempty"`
	Timing         AlertTiming `cbor:"7,keyasint,omitzero"`
}

// RecordAlerts is the command that stores alerts and their delivery status. It is refused if the stored Revision of any alert has changed.
type RecordAlerts struct {
	Set      []Alert                    `cbor:"1,keyasint,omitempty"`
	Drop     map[string]uint64          `cbor:"2,keyasint,omitempty"` // the alerts to delete: expected revision by alert id
	Failures map[string]ReceiverFailure `cbor:"3,keyasint,omitempty"` // the latest delivery failure of each receiver, by name
}

func (ConfigureAlerts) command() {}
func (RecordAlerts) command()    {}

func (t *tx) configureAlerts(c ConfigureAlerts) Result {
	switch {
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "alerts need version %d of State", thirdRelease)
	case c.SetReceiver != nil:
		return setAlertReceiver(t, *c.SetReceiver)
	case c.RemoveReceiver != "":
		return removeAlertReceiver(t, c.RemoveReceiver)
	case c.Mute != "":
		return muteAlertReceiver(t.s, c.Mute, true)
	case c.Unmute != "":
		return muteAlertReceiver(t.s, c.Unmute, false)
	case c.AddSilence.ID != "":
		return addAlertSilence(t.s, c.AddSilence)
	case c.EndSilence != "":
		t.s.Silences = t.s.Silences.Delete(c.EndSilence)
	case c.Timing.Check > 0 && c.Timing.Repeat > 0:
		t.s.Cluster.AlertTiming = c.Timing
	default:
		return refuse(ErrInvalid, "the command changes nothing about alerts")
	}
	return Result{}
}

func setAlertReceiver(t *tx, r Receiver) Result {
	switch {
	case r.Name == "" || len(r.Name) > MaxNameLength || len(r.Box) > MaxSecret:
		return refuse(ErrInvalid, "a receiver needs a name, and at most %d KiB of settings", MaxSecret>>10)
	case !t.s.Receivers.Has(r.Name) && t.s.Receivers.Len() >= MaxReceivers:
		return refuse(ErrLimit, "a cluster has at most %d receivers", MaxReceivers)
	}
	t.s.Receivers = t.s.Receivers.Set(r.Name, r)
	editAlertDeliveries(t, r.Name, func(d map[string]Delivery) { d[r.Name] = DeliveryOwed }) // notify the receiver again, because its address may have changed
	return Result{}
}

func removeAlertReceiver(t *tx, name string) Result {
	t.s.Receivers = t.s.Receivers.Delete(name)
	if t.s.Receivers.Len() == 0 {
		t.s.Alerts = Table[Alert]{} // alerts are not updated without receivers
	}
	editAlertDeliveries(t, name, func(d map[string]Delivery) { delete(d, name) })
	return Result{}
}

func editAlertDeliveries(t *tx, receiver string, edit func(map[string]Delivery)) {
	for id, a := range t.s.Alerts.All() {
		if _, ok := a.Deliveries[receiver]; ok {
			a.Deliveries, a.Revision = maps.Clone(a.Deliveries), t.index
			edit(a.Deliveries)
			t.s.Alerts = t.s.Alerts.Set(id, a)
		}
	}
}

func muteAlertReceiver(s *State, name string, muted bool) Result {
	r, ok := s.Receivers.Get(name)
	if !ok {
		return refuse(ErrUnknown, "there is no receiver %.70q", name)
	}
	r.Muted, r.Failure = muted, ReceiverFailure{}
	s.Receivers = s.Receivers.Set(name, r)
	return Result{}
}

func addAlertSilence(s *State, silence Silence) Result {
	silences := s.Silences.Set(silence.ID, silence)
	for id, old := range silences.All() {
		if old.Until.Before(silence.At) {
			silences = silences.Delete(id)
		}
	}
	if silences.Len() > MaxSilences {
		return refuse(ErrLimit, "a cluster has at most %d silences", MaxSilences)
	}
	s.Silences = silences
	return Result{}
}

func (t *tx) recordAlerts(c RecordAlerts) Result {
	if t.s.Receivers.Len() == 0 { // also covers every State before thirdRelease, which has no receivers
		return refuse(ErrUnknown, "the cluster has no receivers")
	}
	alerts, stale := t.s.Alerts, false
	for id, revision := range c.Drop {
		stale = stale || alerts.At(id).Revision != revision
		alerts = alerts.Delete(id)
	}
	for _, a := range c.Set {
		stale = stale || alerts.At(a.ID).Revision != a.Revision
		a.Revision = t.index
		alerts = alerts.Set(a.ID, a)
	}
	switch {
	case stale:
		return refuse(ErrStale, "an alert has changed since")
	case alerts.Len() > MaxAlerts:
		return refuse(ErrLimit, "a cluster has at most %d alerts", MaxAlerts)
	}
	t.s.Alerts = alerts
	for name, r := range t.s.Receivers.All() {
		if failure, ok := c.Failures[name]; ok {
			r.Failure = failure
			t.s.Receivers = t.s.Receivers.Set(name, r)
		}
	}
	return Result{}
}
