// Package ordering keeps a broker's message from overtaking a stored message with the same ordering key.
//
// [Keeper.Behind] puts such a message in the retry queue, where it waits for its turn. The stored messages that it must
// wait for are its lane, and the first of them is the head. The options in [delivery.BehindOptions] add exceptions to
// that rule.
package ordering
