/* A tracker follows the changes of one mailbox by events that the network may lose, delay, repeat
 * and reorder (docs/internals/consistency.md, steps 2 and 3). It applies a change only if Prev <= have < ModSeq.
 * Then the Index is always the store's state at have, and a client counts the same messages as the
 * server. With -DFAULT the tracker ignores missing changes. */

#define CHANGES 5
#define UPTO(n) ((1 << (n)) - 1)

byte live[CHANGES + 1]; /* UIDs after each change, one bit each: the change n adds UID n or expunges another */
byte latest;            /* the store's ModSeq */

byte have, index;       /* the tracker */
byte told, pending;     /* the View: highest told UID, and expunged UIDs that the client still counts */
byte client;            /* the client's own picture: the UIDs that it counts */

byte expunged, from, to, uid;

/* Sets expunged to all UIDs that were removed by the changes after from, up to to. */
inline collect() {
	expunged = 0; uid = from;
	do
	:: uid < to -> expunged = expunged | (live[uid] & ~live[uid + 1]); uid++
	:: else -> break
	od
}

inline move(next, modseq) {
	pending = pending | (index & ~(next) & UPTO(told));
	index = next; have = modseq
}

active proctype store() {
	byte victim;
	do
	:: latest < CHANGES -> atomic { live[latest + 1] = live[latest] | (1 << latest); latest++ }
	:: latest < CHANGES && live[latest] -> atomic {
		select (victim : 0 .. CHANGES - 1);
		if
		:: live[latest] & (1 << victim) -> live[latest + 1] = live[latest] & ~(1 << victim); latest++
		:: else
		fi
		}
	:: latest == CHANGES -> break
	od
}

/* Any event about the changes so far may arrive at any time, any number of times, or never. An event
 * may combine several changes. */
active proctype tracker() {
end:	do
	:: atomic {
		latest > 0 -> select (to : 1 .. latest); select (from : 0 .. to - 1);
		if
#ifdef FAULT
		:: have < to ->
#else
		:: from <= have && have < to ->
#endif
			collect(); move((index | (live[to] & ~live[from])) & ~expunged, to)
		:: else
		fi;
		expunged = 0; from = 0; to = 0; uid = 0
		}
	:: atomic { have < latest -> move(live[latest], latest) } /* asks the store */
	:: atomic { /* the client is told expunges, then EXISTS */
		client = client & ~pending; pending = 0;
		told = have; client = client | index
		}
	od
}

active proctype check() {
end:	atomic { (index != live[have] || client != ((index & UPTO(told)) | pending)) -> assert(false) }
}
