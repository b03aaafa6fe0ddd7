package coordinator

import (
	"cmp"
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// Records implements migrationplan.Coordinator.
func (c *Coordinator) Records(ctx context.Context, users []string) ([]migrationplan.Record, error) {
	if err := c.o.Gate.Known(ctx); err != nil {
		return nil, err
	}
	var records []placement.Record
	if len(users) == 0 {
		records = c.o.Director.Placements()
	}
	for _, written := range users {
		user, err := c.o.Names.Normalize(written)
		if err != nil {
			return nil, err
		}
		if r := c.o.Director.PlacementOf(user); r.User != "" {
			records = append(records, r)
		}
	}
	list := make([]migrationplan.Record, len(records))
	for i, r := range records {
		list[i] = describeRecord(r)
	}
	slices.SortFunc(list, func(a, b migrationplan.Record) int { return cmp.Compare(a.User, b.User) })
	return slices.CompactFunc(list, func(a, b migrationplan.Record) bool { return a.User == b.User }), nil
}

func describeRecord(r placement.Record) migrationplan.Record {
	return migrationplan.Record{
		User:  r.User,
		Place: cmp.Or(r.Place.String(), r.Migration.From), // 0.7.0 records no place before the switch
		State: r.Migration.State,
		From:  r.Migration.From,
		To:    r.Migration.To,
		Since: r.At,
	}
}

// CountRecords implements migrationplan.Coordinator.
func (c *Coordinator) CountRecords(ctx context.Context) (count migrationplan.RecordCount, err error) {
	if err := c.o.Gate.Known(ctx); err != nil {
		return count, err
	}
	count.Total = c.o.Director.CountPlacements()
	return count, nil
}
