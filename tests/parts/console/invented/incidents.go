package invented

import "time"

// WithIncident gives the site an unacknowledged host failure. open means that the host is still down.
func (s *Site) WithIncident(now time.Time, open bool) *Site {
	at := now.Add(-9 * time.Minute)
	i := M{
		"id": "7c1e40a9b3d2", "at": at, "host": "a", "cause": "host-unreachable", "title": "Host a failed",
		"impact": "ehr-db continued on b after 0.12 s.", "loss": "Nothing was lost.",
		"explanation": "Host a stopped responding. The cause is unknown until it is back.", "action": "Check the power and network of a and bring it back.",
		"effects":      []M{{"guest": "ehr-db", "outcome": "continued", "host": "b", "count": 1}},
		"timeline":     []M{{"at": at, "text": "ehr-db continued on b after 0.12 s"}, {"at": at.Add(4 * time.Second), "text": "The cluster lost contact with a"}},
		"measurements": []M{{"host": "b", "samples": []M{{"at": at, "cpu_pressure": 3, "retransmissions": 12}}}},
	}
	if open {
		i["pending"] = []string{"ehr-db"}
	} else {
		i["recovered_at"] = at.Add(5 * time.Minute)
	}
	if status, ok := s.docs["/status"].(M); ok {
		status["incidents"] = []M{i}
	}
	return s.Set("/incidents", M{"incidents": []M{i}}).Set("/incidents/7c1e40a9b3d2", i)
}
