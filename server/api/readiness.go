package api

import "net/http"

func (s *Server) readiness(r *http.Request) (any, error) {
	v, err := s.viewFor(r)
	if err != nil {
		return nil, err
	}
	return v.Readiness, nil
}
