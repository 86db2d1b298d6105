package remote

import (
	"io"
	"net/http"
	"sync/atomic"
)

// Meter counts what a provider may charge for. The bytes are those of bodies.
type Meter struct{ Requests, Sent, Received atomic.Int64 }

func (m *Meter) request(sent, received int64) {
	m.Requests.Add(1)
	m.Sent.Add(sent)
	m.Received.Add(received)
}

// Write counts received bytes.
func (m *Meter) Write(b []byte) (int, error) {
	m.Received.Add(int64(len(b)))
	return len(b), nil
}

// meteredTransport counts for S3, where one operation may be many requests.
type meteredTransport struct {
	next  http.RoundTripper
	meter *Meter
}

func (t meteredTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := t.next.RoundTrip(request)
	if err == nil {
		t.meter.request(max(request.ContentLength, 0), 0)
		copyBody(answer, t.meter)
	}
	return answer, err
}

// copyBody gives w all that is read of an answer.
func copyBody(answer *http.Response, w io.Writer) {
	answer.Body = struct {
		io.Reader
		io.Closer
	}{io.TeeReader(answer.Body, w), answer.Body}
}

// meteredFiles counts the operations of the other backends.
type meteredFiles struct {
	backend
	meter *Meter
}

func (f meteredFiles) put(t *try, name string, data *upload) error {
	err := f.backend.put(t, name, data)
	if err == nil {
		f.meter.request(data.size, 0)
	}
	return err
}

func (f meteredFiles) get(t *try, name string, offset, length int64) ([]byte, error) {
	data, err := f.backend.get(t, name, offset, length)
	f.meter.request(0, int64(len(data)))
	return data, err
}

func (f meteredFiles) list(t *try, prefix string) ([]Object, error) {
	f.meter.request(0, 0)
	return f.backend.list(t, prefix)
}

func (f meteredFiles) delete(t *try, name string) error {
	f.meter.request(0, 0)
	return f.backend.delete(t, name)
}
