package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Alerts is the answer of GET /v1/alerts.
type Alerts struct {
	Alerts    []Alert     `json:"alerts"`
	Receivers []Receiver  `json:"receivers"`
	Silences  []Silence   `json:"silences"`
	Timing    AlertTiming `json:"timing"`
}

// Values of Alert.Status.
const (
	AlertPending  = "pending" // the problem has not lasted long enough to fire, or there is no receiver
	AlertFiring   = "firing"
	AlertClearing = "clearing" // the problem is gone, but not yet for long enough to resolve; never sent in a Notification
	AlertResolved = "resolved"
)

// Alert is a lasting problem of which receivers, such as a chat or mailbox, are notified.
type Alert struct {
	ID     string `json:"id"` // the same whenever this problem occurs in this cluster
	Status string `json:"status"`
	Problem
	Subject  string    `json:"subject,omitempty"` // name of the affected backup remote or alert receiver
	Resolved time.Time `json:"resolved,omitzero"`
	Flapping bool      `json:"flapping,omitempty"`

	// The remaining fields are omitted in a Notification.
	Silence string   `json:"silence,omitempty"` // id of the silence that suppresses the alert
	Told    []string `json:"told,omitempty"`    // receivers that have been notified of the current status
	Owed    []string `json:"owed,omitempty"`    // receivers that have yet to be notified
}

// Notification is the alert message that is sent as a webhook's body, or as a command's standard input.
type Notification struct {
	Version  int     `json:"version"` // format version; currently 1
	ID       string  `json:"id"`      // unchanged when a delivery is retried
	Cluster  string  `json:"cluster"` // cluster id
	Receiver string  `json:"receiver"`
	Title    string  `json:"title"`
	Status   string  `json:"status"` // "firing" if any of the alerts is firing, else "resolved"
	Reminder bool    `json:"reminder,omitempty"`
	Test     bool    `json:"test,omitempty"`
	Alerts   []Alert `json:"alerts"`
}

// Receiver is a destination for alerts, such as a chat, mailbox or webhook. Its secret Endpoint is never returned.
type Receiver struct {
	Name         string    `json:"name"`
	Kind         string    `json:"kind"`
	Severity     string    `json:"severity"`
	Systems      []string  `json:"systems,omitempty"`
	Muted        bool      `json:"muted,omitempty"`
	Failure      string    `json:"failure,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
	Stopped      bool      `json:"stopped,omitempty"` // set for a heartbeat URL that is not being called because there are problems
	By           string    `json:"by"`
	At           time.Time `json:"at"`
}

// Endpoint has the address and credentials of an alert receiver, which are kept secret.
type Endpoint struct {
	URLs    []string `json:"urls,omitempty"`   // only an Alertmanager receiver may have more than one
	Secret  string   `json:"secret,omitempty"` // a webhook's signing key, a mail password, or a bearer token
	CA      string   `json:"ca,omitempty"`     // PEM root certificates, used instead of the machine's
	Label   string   `json:"label,omitempty"`  // names the cluster in messages
	From    string   `json:"from,omitempty"`
	To      []string `json:"to,omitempty"`
	Command []string `json:"command,omitempty"`
	User    string   `json:"user,omitempty"` // the user account that runs the command
}

// ReceiverRequest is the body of POST /v1/alerts/receivers.
type ReceiverRequest struct {
	Name     string   `json:"name"`
	Kind     string   `json:"kind"`
	Severity string   `json:"severity,omitempty"` // default: warning
	Systems  []string `json:"systems,omitempty"`
	Endpoint Endpoint `json:"endpoint"`
	Replace  bool     `json:"replace,omitempty"`
	By       string   `json:"by,omitempty"`
}

// ReceiverAdded is the answer to a ReceiverRequest.
type ReceiverAdded struct {
	Name       string `json:"name"`
	SigningKey string `json:"signing_key,omitempty"` // generated for a webhook if the request had no signing key
	Index      uint64 `json:"index"`
}

// AlertTestRequest is the body of POST /v1/alerts/test.
type AlertTestRequest struct {
	Name string `json:"name,omitempty"` // default: all receivers that are not muted
}

// AlertTest is the result of a test message to one receiver.
type AlertTest struct {
	Receiver string `json:"receiver"`
	Node     string `json:"node"` // the node that sent the test message
	Error    string `json:"error,omitempty"`
	Skipped  string `json:"skipped,omitempty"` // why nothing was sent
}

// AlertMatch selects the alerts that match all of its non-empty fields.
type AlertMatch struct {
	Alert   string `json:"alert,omitempty"` // alert id
	Code    string `json:"code,omitempty"`
	System  string `json:"system,omitempty"`
	Service string `json:"service,omitempty"`
	Node    string `json:"node,omitempty"`
}

// SilenceRequest is the body of POST /v1/alerts/silences.
type SilenceRequest struct {
	AlertMatch
	For time.Duration `json:"for"`
	Why string        `json:"why,omitempty"`
}

// Silence suppresses notifications for the matching alerts until a given time.
type Silence struct {
	ID string `json:"id"`
	AlertMatch
	Until time.Time `json:"until"`
	Why   string    `json:"why,omitempty"`
	By    string    `json:"by"`
}

// AlertTiming has the intervals and delays of alerting, in nanoseconds. docs/guides/MONITORING.md explains them.
type AlertTiming struct {
	Check     time.Duration `json:"check"`
	Delay     time.Duration `json:"delay"`
	Group     time.Duration `json:"group"`
	Repeat    time.Duration `json:"repeat"`
	Resolve   time.Duration `json:"resolve"`
	Flap      time.Duration `json:"flap"`
	Heartbeat time.Duration `json:"heartbeat"`
}

// Alerts returns the alerts and their settings. It works even if the cluster has no leader.
func (c *Client) Alerts(ctx context.Context) (Alerts, error) {
	return call[Alerts](ctx, c, queryTimeout, http.MethodGet, "/v1/alerts", nil)
}

// AddReceiver adds or replaces a destination for alerts.
func (c *Client) AddReceiver(ctx context.Context, req ReceiverRequest) (ReceiverAdded, error) {
	return call[ReceiverAdded](ctx, c, changeTimeout, http.MethodPost, "/v1/alerts/receivers", req)
}

// RemoveReceiver deletes a destination for alerts.
func (c *Client) RemoveReceiver(ctx context.Context, name string) error {
	return c.changeReceiver(ctx, http.MethodDelete, name, "")
}

// MuteReceiver stops all messages to a receiver.
func (c *Client) MuteReceiver(ctx context.Context, name string) error {
	return c.changeReceiver(ctx, http.MethodPost, name, "/mute")
}

// UnmuteReceiver undoes MuteReceiver.
func (c *Client) UnmuteReceiver(ctx context.Context, name string) error {
	return c.changeReceiver(ctx, http.MethodPost, name, "/unmute")
}

func (c *Client) changeReceiver(ctx context.Context, method, name, verb string) error {
	_, err := call[struct{}](ctx, c, changeTimeout, method, "/v1/alerts/receivers/"+url.PathEscape(name)+verb, nil)
	return err
}

// TestAlerts sends test messages, and waits for their results.
func (c *Client) TestAlerts(ctx context.Context, req AlertTestRequest) ([]AlertTest, error) {
	return call[[]AlertTest](ctx, c, changeTimeout, http.MethodPost, "/v1/alerts/test", req)
}

// AddSilence suppresses notifications for the matching alerts for a limited time.
func (c *Client) AddSilence(ctx context.Context, req SilenceRequest) (Silence, error) {
	return call[Silence](ctx, c, changeTimeout, http.MethodPost, "/v1/alerts/silences", req)
}

// EndSilence ends a silence early. system is the system that the silence is limited to, if any.
func (c *Client) EndSilence(ctx context.Context, system, id string) error {
	_, err := call[struct{}](ctx, c, changeTimeout, http.MethodDelete, "/v1/alerts/silences/"+url.PathEscape(id)+"?system="+url.QueryEscape(system), nil)
	return err
}

// SetAlertTiming replaces all intervals and delays of alerting.
func (c *Client) SetAlertTiming(ctx context.Context, to AlertTiming) (AlertTiming, error) {
	return call[AlertTiming](ctx, c, changeTimeout, http.MethodPost, "/v1/alerts/timing", to)
}
