package health

func (f *Facts) unreachable() *Reason {
	if !f.Guest.Runs() || f.life(f.Guest.Primary) != lives {
		return nil
	}
	for _, r := range f.Hosts[f.Guest.Primary.Host].Hindrances {
		if r.Code == NetworkLost || r.Code == VLANMissing {
			return &r
		}
	}
	return nil
}
