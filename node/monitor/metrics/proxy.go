package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
)

// collectProxy defines the proxy's metrics, but adds series only while a proxy runs.
func (n *Node) collectProxy(c *collector) {
	before := len(c.samples)
	n.collectForwardingMetrics(c)
	n.collectIngress(c)
	n.collectIngressSiteMetrics(c)
	if n.Proxy.Ingress.Since.IsZero() {
		c.samples = c.samples[:before]
	}
}

func (n *Node) collectForwardingMetrics(c *collector) {
	f := n.Proxy.Forward
	c.defineMetric("proxy_open_connections", "Connections and UDP flows between services that the proxy carries.")(float64(f.Open))
	c.defineMetric("proxy_held_connections", "Open connections and UDP flows that are waiting for an instance to become available.")(float64(f.Held))
	reached := c.defineMetric("proxy_connections_total", "Connections and flows that reached an instance: local, or on another node by tcp or mesh.", "way")
	reached(float64(f.Local), "local")
	reached(float64(f.TCP), "tcp")
	reached(float64(f.Mesh), "mesh")
	c.defineMetric("proxy_inbound_connections_total", "Connections and flows from other nodes.")(float64(f.Received))
	refused := c.defineMetric("proxy_refused_connections_total", "Refused connections, by reason: no-upstream, over-limit or stranger.", "reason")
	refused(float64(f.Refused), "no-upstream")
	refused(float64(f.OverLimit), "over-limit")
	refused(float64(f.Strangers), "stranger")
	c.defineMetric("proxy_dropped_datagrams_total", "UDP datagrams that were not forwarded.")(float64(f.Dropped))
	c.defineMetric("proxy_sent_bytes_total", "Encrypted bytes sent to other nodes.")(float64(f.BytesSent))
	c.defineMetric("proxy_received_bytes_total", "Encrypted bytes received from other nodes.")(float64(f.BytesReceived))
	c.defineMetric("proxy_blocked_peers", "Number of nodes that the proxy could not reach by TCP at its last attempt.")(float64(len(f.Blocked)))
}

func (n *Node) collectIngress(c *collector) {
	in := n.Proxy.Ingress
	c.defineMetric("ingress_open_connections", "Connections of clients.")(float64(in.Connections))
	c.defineMetric("ingress_active_requests", "Requests in progress.")(float64(in.Active))
	c.defineMetric("ingress_held_requests", "HTTP requests that are waiting for an instance to become available.")(float64(in.Held))
	c.defineMetric("ingress_dropped_log_entries_total", "Access log entries that were dropped because of a slow or full disk.")(float64(in.Dropped))
	failures := c.defineMetric("ingress_failures_total", "Requests and connections that were refused or interrupted, by the failure reason in the access log.", "reason")
	for reason, count := range in.Failures {
		failures(float64(count), string(reason))
	}
}

func (n *Node) collectIngressSiteMetrics(c *collector) {
	const latencyName, latencyHelp = metricPrefix + "ingress_response_seconds", "Histogram of the time until a response begins."
	var (
		names    = []string{labelSystem, "host", labelService}
		requests = c.defineMetric("ingress_requests_total", "Completed requests, by configured host name and by status class: 1xx to 5xx.", append(names, "code")...)
		received = c.defineMetric("ingress_request_bytes_total", "Bytes in the bodies of requests.", names...)
		sent     = c.defineMetric("ingress_response_bytes_total", "Bytes in the bodies of responses.", names...)
		retries  = c.defineMetric("ingress_retries_total", "Number of retries to forward a request to a service.", names...)
		latency  = prometheus.NewDesc(latencyName, latencyHelp, names, nil)
	)
	c.defined = append(c.defined, metricDefinition{latencyName, latencyHelp, names})
	for _, site := range n.Proxy.Ingress.Sites {
		labels := []string{site.System, site.Site, site.Service}
		for class, count := range site.Requests {
			requests(float64(count), append(labels, strconv.Itoa(class+1)+"xx")...)
		}
		received(float64(site.RequestBytes), labels...)
		sent(float64(site.ResponseBytes), labels...)
		retries(float64(site.Retries), labels...)
		count, buckets := uint64(0), map[float64]uint64{}
		for i, within := range site.Latency {
			if count += within; i < len(accesslog.LatencyBounds) {
				buckets[accesslog.LatencyBounds[i].Seconds()] = count
			}
		}
		c.samples = append(c.samples, prometheus.MustNewConstHistogram(latency, count, site.LatencySum.Seconds(), buckets, labels...)) // cannot panic, because labels decoded from JSON are valid UTF-8
	}
}
