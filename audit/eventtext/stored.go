package eventtext

import "strings"

// storedPhrases rewords the values of an event's "what" and "state" for display. The log keeps them as they were
// released, because programs match them.
var storedPhrases = strings.NewReplacer(
	"a data-plane process has ended", "a data-plane process has exited",
	"a guest's network card was on no bridge, and is back", "a guest's NIC was reattached to its bridge",
	"a way takes small packets only", "a network path drops large packets",
	"an image that no guest has written to is put aside for a replica's disk", "an unused image was moved aside for a replica's disk",
	"given away before the daemon's end", "switched over before the daemon stopped",
	"go on without a majority", "continue without quorum",
	"has no vote any more, and stands by", "demoted to standby voter",
	"has no vote any more: it was away for too long", "demoted after being unreachable for too long",
	"It could not go on elsewhere", "It could not continue elsewhere",
	"it goes on on ", "it continues on ",
	"joins anew", "rejoining",
	"kept out: ", "quarantined: ",
	"no member any more", "no longer a member",
	"nobody could go on with the guest, so it shuts down", "no replica could take over, so the guest shuts down",
	"not kept out any more: ", "released from quarantine: ",
	"stays here after the daemon's end", "stays here after the daemon stops",
	"the guest is better off on its replica's host", "the guest is evacuated to its replica's host",
	"the guest is stopped by force", "the guest is forced off",
	"the move of the replica is given up", "the replica move was abandoned",
)
