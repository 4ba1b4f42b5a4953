package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// metricKind is a Prometheus metric type.
type metricKind = dto.MetricType

const (
	gauge     = dto.MetricType_GAUGE
	counter   = dto.MetricType_COUNTER
	histogram = dto.MetricType_HISTOGRAM
)

// metric is an entry of metricTable.
type metric struct {
	name   string
	kind   metricKind
	labels []string
	help   string
}

// processMetrics holds the standard Go runtime and process metrics.
var processMetrics = func() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}()

// metrics serves the metrics in the format that the client negotiates.
func (s *Server) metrics(r *http.Request) (any, error) {
	refreshed := s.refreshIncidents(r)
	v, err := s.now(r.Context())
	if err != nil {
		return nil, err
	}
	e := newExposition()
	e.cluster(v)
	incidents, _ := s.incidentLog.Incidents(r.Context(), refreshed, incidentsBriefWait)
	e.incidents(incidents, v.status.Guests)
	e.member(v.status)
	e.certificate(s.d.Certificates().Own())
	e.sealed(s.sealed())
	e.collectors(s.overview.Notifier().Progress(), time.Now())
	e.failovers(s.d.Series().Failovers())
	e.month(s.month.of(r.Context(), s.coverage))
	h := promhttp.HandlerFor(prometheus.GathererFunc(e.gather), promhttp.HandlerOpts{})
	return page(h.ServeHTTP), nil
}

// exposition collects the metrics of one response. It builds the families itself, because prometheus.Registry would
// check each guest's metrics against all others on every scrape.
type exposition struct {
	families map[string]*dto.MetricFamily
	seen     map[string]bool // by name and labels; Prometheus rejects duplicates
}

func newExposition() *exposition {
	e := &exposition{families: map[string]*dto.MetricFamily{}, seen: map[string]bool{}}
	for _, m := range metricTable {
		e.families[m.name] = &dto.MetricFamily{Name: new(m.name), Help: new(m.help), Type: m.kind.Enum()}
	}
	return e
}

// add adds a metric of the table with a value for each of its labels.
func (e *exposition) add(name string, labels ...string) *dto.Metric {
	i := slices.IndexFunc(metricTable, func(m metric) bool { return m.name == name })
	if i < 0 || len(metricTable[i].labels) != len(labels) {
		panic("metricTable has no " + name + " with that many labels")
	}
	m, key := &dto.Metric{}, name
	for j, l := range metricTable[i].labels {
		value := strings.ToValidUTF8(labels[j], "\ufffd") // a path may be anything
		m.Label = append(m.Label, &dto.LabelPair{Name: &l, Value: &value})
		key += "\x00" + value
	}
	if f := e.families[name]; !e.seen[key] {
		e.seen[key] = true
		f.Metric = append(f.Metric, m)
	}
	return m
}

func (e *exposition) gauge(name string, value float64, labels ...string) {
	e.add(name, labels...).Gauge = &dto.Gauge{Value: &value}
}

func (e *exposition) counter(name string, value float64, labels ...string) {
	e.add(name, labels...).Counter = &dto.Counter{Value: &value}
}

// boolGauge adds a gauge of 1 or 0.
func (e *exposition) boolGauge(name string, is bool, labels ...string) {
	value := 0.0
	if is {
		value = 1
	}
	e.gauge(name, value, labels...)
}

func (e *exposition) gather() ([]*dto.MetricFamily, error) {
	all, err := processMetrics.Gather()
	for _, f := range e.families {
		if len(f.Metric) > 0 {
			all = append(all, f)
		}
	}
	slices.SortFunc(all, func(a, b *dto.MetricFamily) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return all, err
}
