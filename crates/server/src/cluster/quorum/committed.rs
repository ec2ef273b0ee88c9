//! What this node has last heard about the end of the committed metadata. It needs no request of its own, because every
//! node fetches from the active controller all the time.

use kalda_model::Offset;
use parking_lot::Mutex;

/// The next response may have been on its way before the question. The request for the second one is later.
const RESPONSES: u64 = 2;

/// The quorum's loop writes it, and any thread may ask.
#[derive(Debug, Default)]
pub(crate) struct CommittedEnd(Mutex<Heard>);

#[derive(Debug, Default)]
struct Heard {
    responses: u64,
    /// The high watermark in the last of them.
    end: Offset,
    /// The high watermark, while this node is the active controller.
    own: Option<Offset>,
}

/// The moment for which a caller wants to know the end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Question(u64);

impl CommittedEnd {
    pub(crate) fn ask(&self) -> Question {
        Question(self.0.lock().responses)
    }

    /// All that was committed before the question is below this offset. `None` until that is known.
    pub(crate) fn answer(&self, question: Question) -> Option<Offset> {
        let heard = self.0.lock();
        heard.own.or((heard.responses >= question.0 + RESPONSES).then_some(heard.end))
    }

    pub(super) fn on_fetched(&self, high_watermark: Offset) {
        // Apache Kafka sends -1 for an unknown one.
        if high_watermark > Offset::ZERO {
            let mut heard = self.0.lock();
            (heard.responses, heard.end) = (heard.responses + 1, high_watermark.max(heard.end));
        }
    }

    pub(super) fn set_own(&self, high_watermark: Option<Offset>) {
        self.0.lock().own = high_watermark;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fetch_that_began_after_the_question_answers_it() {
        let end = CommittedEnd::default();
        end.on_fetched(Offset(5));
        let question = end.ask();
        let after = |high_watermark| {
            end.on_fetched(Offset(high_watermark));
            end.answer(question)
        };
        assert_eq!([after(5), after(-1), after(8)], [None, None, Some(Offset(8))]);
        end.set_own(Some(Offset(9)));
        assert_eq!(end.answer(end.ask()), Some(Offset(9)));
    }
}
