package remote

import (
	"io"
	"net/http"
	"sync/atomic"
)

// Meter counts the requests and body bytes that a storage provider may charge for.
type Meter struct{ Requests, Sent, Received atomic.Int64 }

func (m *Meter) countRequest(sent, received int64) {
	m.Requests.Add(1)
	m.Sent.Add(sent)
	m.Received.Add(received)
}

// Write counts received bytes.
func (m *Meter) Write(b []byte) (int, error) {
	m.Received.Add(int64(len(b)))
	return len(b), nil
}

// meteredTransport counts S3 traffic per HTTP request, because one operation may need many requests.
type meteredTransport struct {
	next  http.RoundTripper
	meter *Meter
}

func (t meteredTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := t.next.RoundTrip(request)
	if err == nil {
		t.meter.countRequest(max(request.ContentLength, 0), 0)
		teeResponseBody(answer, t.meter)
	}
	return answer, err
}

func teeResponseBody(answer *http.Response, w io.Writer) {
	answer.Body = struct {
		io.Reader
		io.Closer
	}{io.TeeReader(answer.Body, w), answer.Body}
}

type meteredFileBackend struct {
	backend
	meter *Meter
}

func (f meteredFileBackend) put(t *operationAttempt, name string, data *sharedUploadBuffer) error {
	err := f.backend.put(t, name, data)
	if err == nil {
		f.meter.countRequest(data.size, 0)
	}
	return err
}

func (f meteredFileBackend) get(t *operationAttempt, name string, offset, length int64) ([]byte, error) {
	data, err := f.backend.get(t, name, offset, length)
	f.meter.countRequest(0, int64(len(data)))
	return data, err
}

func (f meteredFileBackend) list(t *operationAttempt, prefix string) ([]Object, error) {
	f.meter.countRequest(0, 0)
	return f.backend.list(t, prefix)
}

func (f meteredFileBackend) delete(t *operationAttempt, name string) error {
	f.meter.countRequest(0, 0)
	return f.backend.delete(t, name)
}
