/* An idle connection is parked without a goroutine (internal/network/park). A goroutine that has news for its
 * client adds them and calls Wake. No news may stay unread while the connection is parked, and the
 * connection has one owner at most. With -DFAULT, Park forgets a Wake that came before it. */

#define SENDERS 3

bool parked, pending; /* the bits of Spot.state */
byte news, read;      /* numbers of added news, and of those that the client got */
byte owners = 1;
chan start = [SENDERS] of { bool };

active [SENDERS] proctype sender() {
	news++;
	atomic { /* Wake */
		if
		:: pending
		:: !pending && parked -> parked = false; start ! true
		:: else -> pending = true
		fi
	}
}

active proctype connection() {
	byte seen;
end:	do
	:: owners == 1 ->
		seen = news;
		read = seen;
		atomic { /* Park */
			if
#ifndef FAULT
			:: pending -> pending = false
#endif
			:: else -> parked = true; pending = false; owners--
			fi
		}
	:: start ? true -> owners++; assert(owners == 1)
	od
}

active proctype check() {
	timeout -> assert(read == news) /* nothing else can happen any more */
}
