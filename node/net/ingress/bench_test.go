package ingress

import (
	"io"
	"testing"
)

// BenchmarkRequest is for profiles. BenchmarkIngress in testcluster compares the whole proxy with others.
func BenchmarkRequest(b *testing.B) {
	f, request := start(b, says("ok")), head("GET /products?page=2", "User-Agent: benchmark", "Accept: */*")
	b.ReportAllocs()
	b.SetParallelism(16)
	b.RunParallel(func(pb *testing.PB) {
		for w := f.open(""); pb.Next(); {
			io.WriteString(w, request)
			if a := w.answer(); a.body != "ok" {
				b.Errorf("%+v", a)
			}
		}
	})
}
