package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

// planNetworks plans a library image with one network for each NIC. A NIC without one is omitted.
func (o *importer) planNetworks(ctx context.Context, d *domain.Domain, archive string, networks []string) (*importPlan, error) {
	source := d.Nets
	d.Nets = nil
	for i, n := range source {
		if i < len(networks) && networks[i] != "" {
			o.bridges[strconv.Itoa(len(d.Nets))] = networks[i]
			d.Nets = append(d.Nets, n)
		} else {
			d.Left = append(d.Left, domain.Left{What: fmt.Sprintf("NIC %d", i), Why: "omitted, because no network was selected for it"})
		}
	}
	return o.plan(ctx, d, archive)
}

// planSource plans the source VM as it is, for the user to edit. Its NICs have no bridges yet.
func (o *importer) planSource(ctx context.Context, d *domain.Domain, archive string) (*importPlan, error) {
	o.host = nil // skip the bridge lookup
	m, err := o.planNetworks(ctx, d, archive, slices.Repeat([]string{"any/" + raftstate.NoVLAN}, len(d.Nets)))
	if err != nil {
		return nil, err
	}
	for i, n := range d.Nets {
		nic := &m.spec.Nets[i]
		nic.Bridge, nic.VLAN, nic.Pulled = "", n.VLAN, n.Unplugged
		if hint := vlanInName.FindStringSubmatch(n.Network + "/" + n.Part); hint != nil && n.VLAN == 0 {
			nic.VLAN, _ = raftstate.ParseVLAN(hint[1]) // no VLAN if the ID is out of range
		}
	}
	return m, nil
}

// planSpec plans for a guest that the user has specified, so that the advice and the changes to its disks suit that guest.
func (o *importer) planSpec(ctx context.Context, d *domain.Domain, archive string, s *raftstate.Spec, firstDisk string) (*importPlan, error) {
	o.firmware, o.identity, o.macs = s.Firmware, s.Identity, map[string]string{}
	o.settings.spec, o.given = *s, func(flag string) bool { return slices.Contains([]string{"os", "cdrom", "secure-boot", "tpm"}, flag) }
	if len(s.Disks) > 0 {
		o.diskBus = diskBus(cmp.Or(s.Disks[0].Bus, raftstate.BusVirtio))
	}
	source := d.Nets
	d.Nets, o.netModel = nil, ""
	for i, nic := range s.Nets {
		n := domain.Net{Foreign: true}
		if k := slices.IndexFunc(source, func(n domain.Net) bool { return strings.EqualFold(n.MAC, nic.MAC) }); k >= 0 {
			n = source[k]
		} else if i < len(source) {
			n = source[i]
			d.Left = append(d.Left, domain.Left{What: fmt.Sprintf("NIC %d", i), Why: "the image does not name this MAC address; licences, DHCP reservations and firewalls may depend on the old one"})
		}
		if nic.SlotNumber != 0 {
			n.Device = interfaceName(i, nic)
		}
		o.bridges[strconv.Itoa(i)], o.macs[strconv.Itoa(i)] = nic.Bridge+"/"+raftstate.FormatVLAN(nic.VLAN), nic.MAC
		d.Nets, o.netModel = append(d.Nets, n), cmp.Or(o.netModel, string(nic.Model), string(raftstate.NICVirtio))
	}
	m, err := o.plan(ctx, d, archive)
	if err == nil && firstDisk != "" && m.images[0].name != firstDisk { // a different firmware or OS has put another disk first
		o.bootDisk = firstDisk
		m, err = o.plan(ctx, d, archive)
	}
	if err != nil {
		return nil, err
	}
	if m.spec.CDROM = (raftstate.CDROM{}); s.Screen && !o.windows { // a plan must not name files
		m.removeNote("screen")
	}
	return m, nil
}
