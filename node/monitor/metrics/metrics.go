// Package metrics turns a node's knowledge into Prometheus metrics and scrape targets. Everything is computed at scrape time and nothing is cached,
// so a series disappears with the thing that it describes.
package metrics

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/encoding/protodelim"
)

const (
	metricPrefix  = "isonomia_"
	clusterPrefix = metricPrefix + "cluster_"

	labelNode    = "node"
	labelSystem  = "system"
	labelService = "service"
)

// Families are the metrics of one node.
type Families []*dto.MetricFamily

// Gather implements prometheus.Gatherer.
func (f Families) Gather() ([]*dto.MetricFamily, error) { return f, nil }

// Of returns the metrics of this process and its node. If cluster is not nil, it adds the cluster-wide metrics.
func Of(node Node, cluster *Cluster) (Families, error) {
	c := &collector{}
	node.collect(c)
	if cluster != nil {
		cluster.collect(c)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(c, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry.Gather()
}

// Shown filters f in place to the series of the systems that the caller may see, and adds the label "node" to them. Cluster-wide series get no such
// label, and are dropped unless the reporting node is trusted.
func (f Families) Shown(node string, trusted bool, maySee func(system string) bool) Families {
	hidden := func(l *dto.LabelPair) bool { return l.GetName() == labelSystem && !maySee(l.GetValue()) }
	origin := &dto.LabelPair{Name: new(labelNode), Value: &node}
	for _, family := range f {
		family.Metric = slices.DeleteFunc(family.Metric, func(m *dto.Metric) bool { return slices.ContainsFunc(m.Label, hidden) })
		if strings.HasPrefix(family.GetName(), clusterPrefix) {
			if !trusted {
				family.Metric = nil
			}
			continue
		}
		for _, m := range family.Metric {
			m.Label = append(slices.DeleteFunc(slices.Clone(m.Label), func(l *dto.LabelPair) bool { return l.GetName() == labelNode }), origin)
			slices.SortFunc(m.Label, func(a, b *dto.LabelPair) int { return strings.Compare(a.GetName(), b.GetName()) })
		}
	}
	return slices.DeleteFunc(f, func(family *dto.MetricFamily) bool { return len(family.Metric) == 0 })
}

// Encode serialises f, for sending it to another node.
func (f Families) Encode() ([]byte, error) {
	var b bytes.Buffer
	for _, family := range f {
		if _, err := protodelim.MarshalTo(&b, family); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}

// Decode is the inverse of Encode.
func Decode(b []byte) (f Families, err error) {
	in, options := bytes.NewReader(b), protodelim.UnmarshalOptions{MaxSize: int64(len(b))}
	for in.Len() > 0 {
		family := &dto.MetricFamily{}
		if err := options.UnmarshalFrom(in, family); err != nil {
			return nil, err
		}
		f = append(f, family)
	}
	return f, nil
}

type collector struct {
	defined []metricDefinition
	samples []prometheus.Metric
}

// metricDefinition describes one metric, as a row of the table in docs/appendix/METRIC-NAMES.md.
type metricDefinition struct {
	name, help string
	labels     []string
}

// Describe sends nothing, which tells the Prometheus registry that the set of series may vary.
func (*collector) Describe(chan<- *prometheus.Desc) {}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	for _, m := range c.samples {
		out <- m
	}
}

type seriesAdder func(value float64, labels ...string)

// defineMetric defines a gauge, or a counter if name ends in "_total", and returns the function that adds its series.
func (c *collector) defineMetric(name, help string, labels ...string) seriesAdder {
	c.defined = append(c.defined, metricDefinition{metricPrefix + name, help, labels})
	desc, kind := prometheus.NewDesc(metricPrefix+name, help, labels, nil), prometheus.GaugeValue
	if strings.HasSuffix(name, "_total") {
		kind = prometheus.CounterValue
	}
	return func(value float64, labels ...string) {
		m, err := prometheus.NewConstMetric(desc, kind, value, labels...)
		if err != nil {
			m = prometheus.NewInvalidMetric(desc, err)
		}
		c.samples = append(c.samples, m)
	}
}

func (m seriesAdder) addIfKnown(value *float64, labels ...string) {
	if value != nil {
		m(*value, labels...)
	}
}

func (m seriesAdder) addTimestamp(t time.Time, labels ...string) {
	if !t.IsZero() {
		m(float64(t.Unix()), labels...)
	}
}

func (m seriesAdder) addBool(set bool, labels ...string) {
	if set {
		m(1, labels...)
	} else {
		m(0, labels...)
	}
}
