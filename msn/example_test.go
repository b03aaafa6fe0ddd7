package msn_test

import (
	"fmt"

	"github.com/starling-mail/starling/msn"
)

// A client's numbers change only when it is told of an expunge.
func Example() {
	var index msn.Index
	index.AddRange(101, 103)

	var view msn.View
	exists, _ := view.Raise(&index)
	fmt.Println("*", exists, "EXISTS")

	// Another client expunges the second message.
	index.Remove(102)
	view.Expunged(102)
	number, _ := view.Number(&index, 103)
	fmt.Println("UID 103 is message", number)

	for expunged := range view.TakeExpunges(&index).Numbers() {
		fmt.Println("*", expunged, "EXPUNGE")
	}
	number, _ = view.Number(&index, 103)
	fmt.Println("UID 103 is message", number)

	// Output:
	// * 3 EXISTS
	// UID 103 is message 3
	// * 2 EXPUNGE
	// UID 103 is message 2
}
