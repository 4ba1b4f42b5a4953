package health

func (f *Facts) unreachable() *Reason {
	if !f.Guest.Runs() || f.liveness(f.Guest.Primary) != alive {
		return nil
	}
	for _, r := range f.Hosts[f.Guest.Primary.Host].Obstacles {
		if r.Code == NetworkLost || r.Code == VLANMissing {
			return &r
		}
	}
	return nil
}
