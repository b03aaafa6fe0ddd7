package sieve

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
	"time"
)

const (
	day                   = 24 * time.Hour
	defaultVacationPeriod = 7 * day
	maxPeriod             = 90 * day // of vacation and duplicate
)

// vacation compiles the action of RFC 5230 §4.
func (c *compiler) vacation(a *arguments) command {
	period := defaultVacationPeriod
	switch tag := a.oneOf("days", "seconds"); tag.tag {
	case "days":
		period = limitedPeriod(max(tag.number, 1), day)
	case "seconds":
		c.need("vacation-seconds", ":seconds")
		period = limitedPeriod(tag.number, time.Second)
	}
	subject := a.tagString("subject")
	from := a.from()
	addresses := a.tagList("addresses")
	isMIME := a.has("mime")
	handle := a.tagString("handle")
	reason := a.string("reason")
	if handle.written == "" {
		// Variables are not expanded, or each subject would get its own reply (§4.2).
		handle.written = seenKey(subject.written, from.written, strconv.FormatBool(isMIME), reason.written)
	}
	c.script.description.Vacation = c.script.description.Vacation || !c.isDisabled

	return func(r *run) {
		if r.result.Vacation != nil {
			r.fail("vacation is used twice for one mail")
			return
		}
		r.result.Vacation = &Vacation{
			Key:       seenKey("vacation", r.expand(handle), lower(r.mail.From)),
			For:       period,
			Subject:   r.expand(subject),
			From:      r.expand(from),
			Text:      r.expand(reason),
			Addresses: r.expandAll(addresses),
			MIME:      isMIME,
			Origin:    r.origin(),
		}
		r.checkRejection()
	}
}

func limitedPeriod(count int64, unit time.Duration) time.Duration {
	return min(time.Duration(count), maxPeriod/unit) * unit
}

// seenKey returns a digest of the texts. Keys are stored, so the result must never change.
func seenKey(texts ...string) string {
	digest := sha256.New()
	for _, text := range texts {
		fmt.Fprintf(digest, "%d:%s", len(text), text)
	}
	return hex.EncodeToString(digest.Sum(nil)[:16])
}
