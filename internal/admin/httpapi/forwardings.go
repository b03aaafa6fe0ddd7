package httpapi

import (
	"context"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
)

func getForwardings(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Provisioner().Forwardings(ctx, args.user)
}

func stopForwardings(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Provisioner().StopForwardings(ctx, args.target())
}

func setVacation(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	if args.fields.Text == "" { // it would act like DELETE
		return nil, badRequest(`the field "text" is missing or empty`)
	}
	return s.Provisioner().SetVacation(ctx, args.target(), args.fields.Vacation)
}

func endVacation(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Provisioner().SetVacation(ctx, args.target(), filters.Vacation{})
}

func setForwarding(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	if len(args.fields.To) == 0 {
		return nil, badRequest(`the field "to" is missing or empty`)
	}
	return s.Provisioner().SetForwarding(ctx, args.target(), args.fields.Forwarding)
}

func endForwarding(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Provisioner().SetForwarding(ctx, args.target(), filters.Forwarding{})
}
