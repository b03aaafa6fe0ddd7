package node

import (
	"context"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/status"
)

// journalWait is short, because the overview must still appear while a node hangs.
const journalWait = time.Second

// activity implements console.Options.Activity.
func (s *Server) activity(ctx context.Context, nodes []string) (activity status.Activity) {
	ctx, cancel := context.WithTimeout(ctx, journalWait)
	defer cancel()
	answers := nodemsg.AskAll(nodes, func(node string) *status.NodeJournal {
		asked := time.Now()
		reply, err := s.connections.AskNode(ctx, node, connections.Request{Action: connections.ReadJournal})
		if err != nil {
			return nil
		}
		return &status.NodeJournal{Journal: reply.Journal, Asked: asked, Answered: time.Now()}
	})
	journals := make(map[string]status.NodeJournal)
	for i, node := range nodes {
		if answers[i] == nil {
			activity.Missing = append(activity.Missing, node)
			continue
		}
		journals[node] = *answers[i]
	}
	slices.Sort(activity.Missing)
	activity.Changes = status.LatestChanges(journals)
	return activity
}
