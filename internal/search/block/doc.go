// Package block is the format of the search index. It finds the messages of a mailbox that may
// contain a text. It never leaves out a message that does contain the text.
//
// The text of a message becomes one or more columns. A column is a bitmap of Rows bits. The text
// sets two bits for each sequence of three bytes in it, and two bits for each sequence of four
// bytes. A message can contain a term only if one of its columns has all bits of the term. Long
// texts need several columns, so that at most about half of the bits of each are set. These columns
// overlap, so that one of them has the whole term.
//
// A Block has the columns of several messages, and is stored row by row: a search reads only the
// rows of its terms, at most 20 of 8,192 for each term.
//
// Texts are bytes of UTF-8 in folded case. So one Chinese character, two Cyrillic letters and three
// Latin letters are the shortest terms that the index can find.
package block
