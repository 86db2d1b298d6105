package state

import (
	"maps"
	"time"
)

// ReceiverKind says how a receiver is reached.
type ReceiverKind string

// Kinds of receiver.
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

// Receiver is where alerts go.
type Receiver struct {
	Name     string       `cbor:"1,keyasint"`
	Kind     ReceiverKind `cbor:"2,keyasint"`
	Box      []byte       `cbor:"3,keyasint"`           // its address and login, encrypted for managers
	Severity string       `cbor:"4,keyasint"`           // the least that it is told of
	Systems  []string     `cbor:"5,keyasint,omitempty"` // none = all, and the cluster itself
	Muted    bool         `cbor:"6,keyasint,omitempty"`
	By       string       `cbor:"7,keyasint"`
	At       time.Time    `cbor:"8,keyasint"`

	Failure ReceiverFailure `cbor:"9,keyasint,omitzero"`
}

// ReceiverFailure says why deliveries fail. It is zero if the last one succeeded.
type ReceiverFailure struct {
	Reason string    `cbor:"1,keyasint"`
	Since  time.Time `cbor:"2,keyasint"`
}

// Silence holds back the alerts that match all of its fields that are not empty.
type Silence struct {
	ID      string    `cbor:"1,keyasint"`
	Code    string    `cbor:"2,keyasint,omitempty"`
	System  string    `cbor:"3,keyasint,omitempty"`
	Service string    `cbor:"4,keyasint,omitempty"`
	Node    string    `cbor:"5,keyasint,omitempty"` // name
	Alert   string    `cbor:"6,keyasint,omitempty"` // id
	Until   time.Time `cbor:"7,keyasint"`
	Why     string    `cbor:"8,keyasint,omitempty"`
	By      string    `cbor:"9,keyasint"`
	At      time.Time `cbor:"10,keyasint"`
}

// Delivery says how far a receiver has been told of an alert.
type Delivery int

// Values of Delivery. With either, the receiver is owed the alert's end.
const (
	DeliveryOwed Delivery = 1 // recorded before the first attempt
	DeliveryDone Delivery = 2
)

// Alert is the recent history of one problem, and who has been told of it.
type Alert struct {
	ID string `cbor:"1,keyasint"`
	// Revision is the log index of the last change. A change must name it.
	Revision uint64 `cbor:"2,keyasint"`

	Code     string `cbor:"3,keyasint"`
	Severity string `cbor:"4,keyasint"`
	System   string `cbor:"5,keyasint,omitempty"`
	Service  string `cbor:"6,keyasint,omitempty"`
	Node     string `cbor:"7,keyasint,omitempty"` // name
	Subject  string `cbor:"8,keyasint,omitempty"`
	Message  string `cbor:"9,keyasint"`
	Hint     string `cbor:"10,keyasint,omitempty"`

	Appearances int       `cbor:"11,keyasint"`
	First       time.Time `cbor:"12,keyasint"`          // of the first appearance
	Came        time.Time `cbor:"13,keyasint"`          // of the latest one
	Gone        time.Time `cbor:"14,keyasint,omitzero"` // zero while the problem is there

	// These describe the latest time that the alert fired.
	Started    time.Time           `cbor:"15,keyasint,omitzero"` // when the problem began
	Fired      time.Time           `cbor:"16,keyasint,omitzero"`
	Resolved   time.Time           `cbor:"17,keyasint,omitzero"`
	Deliveries map[string]Delivery `cbor:"18,keyasint,omitempty"` // by receiver, until it knows of the end
}

// Firing reports whether the alert has fired and is not resolved.
func (a Alert) Firing() bool { return !a.Fired.IsZero() && a.Resolved.IsZero() }

// AlertTiming has the times of alerts. The zero value stands for the defaults.
type AlertTiming struct {
	Check     time.Duration `cbor:"1,keyasint"` // between two looks at the problems
	Delay     time.Duration `cbor:"2,keyasint"` // for which a problem must last
	Group     time.Duration `cbor:"3,keyasint"` // for which news wait for more
	Repeat    time.Duration `cbor:"4,keyasint"` // between reminders
	Resolve   time.Duration `cbor:"5,keyasint"` // for which a problem must be gone
	Flap      time.Duration `cbor:"6,keyasint"` // within which a problem's return is counted
	Heartbeat time.Duration `cbor:"7,keyasint"` // between calls of a heartbeat URL, or of Alertmanager
}

// ConfigureAlerts is one change that a person makes: exactly one field is set.
type ConfigureAlerts struct {
	SetReceiver    *Receiver   `cbor:"1,keyasint,omitempty"` // adds or replaces it
	RemoveReceiver string      `cbor:"2,keyasint,omitempty"`
	Mute           string      `cbor:"3,keyasint,omitempty"` // a receiver
	Unmute         string      `cbor:"4,keyasint,omitempty"`
	AddSilence     Silence     `cbor:"5,keyasint,omitzero"` // also drops those that expired before its At
	EndSilence     string      `cbor:"6,keyasint,omitempty"`
	Timing         AlertTiming `cbor:"7,keyasint,omitzero"`
}

// RecordAlerts stores what was seen and delivered. It is refused if one of its alerts has another Revision by now.
type RecordAlerts struct {
	Set      []Alert                    `cbor:"1,keyasint,omitempty"`
	Drop     map[string]uint64          `cbor:"2,keyasint,omitempty"` // revisions, by id
	Failures map[string]ReceiverFailure `cbor:"3,keyasint,omitempty"` // by receiver
}

func (ConfigureAlerts) command() {}
func (RecordAlerts) command()    {}

func (t *tx) configureAlerts(c ConfigureAlerts) Result {
	switch {
	case t.s.Version < AlertsVersion:
		return refuse(ErrInvalid, "alerts need version %d of State", AlertsVersion)
	case c.SetReceiver != nil:
		return setReceiver(t, *c.SetReceiver)
	case c.RemoveReceiver != "":
		return removeReceiver(t, c.RemoveReceiver)
	case c.Mute != "":
		return muteReceiver(t.s, c.Mute, true)
	case c.Unmute != "":
		return muteReceiver(t.s, c.Unmute, false)
	case c.AddSilence.ID != "":
		return addSilence(t.s, c.AddSilence)
	case c.EndSilence != "":
		t.s.Silences = t.s.Silences.Delete(c.EndSilence)
	case c.Timing.Check > 0 && c.Timing.Repeat > 0:
		t.s.Cluster.AlertTiming = c.Timing
	default:
		return refuse(ErrInvalid, "the command changes nothing about alerts")
	}
	return Result{}
}

func setReceiver(t *tx, r Receiver) Result {
	switch {
	case r.Name == "" || len(r.Name) > MaxNameLength || len(r.Box) > MaxSecret:
		return refuse(ErrInvalid, "a receiver needs a name, and at most %d KiB of settings", MaxSecret>>10)
	case !t.s.Receivers.Has(r.Name) && t.s.Receivers.Len() >= MaxReceivers:
		return refuse(ErrLimit, "a cluster has at most %d receivers", MaxReceivers)
	}
	t.s.Receivers = t.s.Receivers.Set(r.Name, r)
	changeDeliveries(t, r.Name, func(d map[string]Delivery) { d[r.Name] = DeliveryOwed }) // its address may be new
	return Result{}
}

func removeReceiver(t *tx, name string) Result {
	t.s.Receivers = t.s.Receivers.Delete(name)
	if t.s.Receivers.Len() == 0 {
		t.s.Alerts = Table[Alert]{} // nobody keeps them up to date any more
	}
	changeDeliveries(t, name, func(d map[string]Delivery) { delete(d, name) })
	return Result{}
}

func changeDeliveries(t *tx, receiver string, edit func(map[string]Delivery)) {
	for id, a := range t.s.Alerts.All() {
		if _, ok := a.Deliveries[receiver]; ok {
			a.Deliveries, a.Revision = maps.Clone(a.Deliveries), t.index
			edit(a.Deliveries)
			t.s.Alerts = t.s.Alerts.Set(id, a)
		}
	}
}

func muteReceiver(s *State, name string, muted bool) Result {
	r, ok := s.Receivers.Get(name)
	if !ok {
		return refuse(ErrUnknown, "there is no receiver %.70q", name)
	}
	r.Muted, r.Failure = muted, ReceiverFailure{}
	s.Receivers = s.Receivers.Set(name, r)
	return Result{}
}

func addSilence(s *State, silence Silence) Result {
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
	if t.s.Receivers.Len() == 0 { // as in every State before AlertsVersion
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
