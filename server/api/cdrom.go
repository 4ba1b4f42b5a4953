package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

var SetCDROM = declare(Declaration{
	Name: "set-cdrom", Route: "POST /api/v1/guests/{name}/cdrom", Summary: "Change the ISO image in a guest's CD-ROM drive",
	Roles: admins, Level: 2,
	Audit:    logged("set", "set", "the CD-ROM of {guest}[ to {medium}][ (it was {before})]", 0),
	Aliases:  aliases{"set-second-cdrom": logged("set", "set", "the second CD-ROM of {guest}[ to {medium}][ (it was {before})]", 0)},
	replaces: guestSetting(raftstate.SetCDROM),
}, func(c *call, q *console.SetCDROMRequest, _ *console.Guest) (action, error) {
	if q.Medium != "" {
		if err := invalid(raftstate.CheckMedium(q.Medium)); err != nil {
			return nil, err
		}
	}
	if err := invalid(q.Bus.CheckDrives()); err != nil {
		return nil, err
	}
	drive := raftstate.CDROM{Drive: true, Medium: q.Medium, Bus: q.Bus}.ChosenBy(isAPIUser(c.r))
	if err := c.Register.CheckCDROM(c.ctx, c.name, &drive, q.Drive); err != nil {
		return nil, err
	}
	for _, name := range images.InDrives(drive) {
		image, _ := c.Library.Find(name)
		if lacking := slices.DeleteFunc(slices.Clone(c.before.Spec.Hosts), func(h string) bool { return slices.Contains(image.Hosts, h) }); len(lacking) > 0 {
			c.warn(fmt.Sprintf("%s is first copied to %s; until then the drive is empty there", name, strings.Join(lacking, " and ")))
		}
	}
	return func() error { return c.Register.Set(c.ctx, c.name, guests.CDROM(drive, q.Drive), q.Operator) }, c.d.Node().CheckCommand(raftstate.Command{CDROM: drive, Drive: q.Drive})
})

// isAPIUser reports whether the caller is an API user rather than root on a host.
func isAPIUser(r *http.Request) bool {
	_, is := r.Context().Value(callerKey{}).(auth.User)
	return is
}
