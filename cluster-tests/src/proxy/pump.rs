//! Forwards one direction of one connection.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::proxy::link::{Setting, State};
use crate::proxy::{Counters, Direction, Flow, Traffic};

/// Bytes on the way at once: what a slow link takes before who sends must wait.
const IN_FLIGHT: usize = 4 << 20;
/// Bytes read at once.
const PIECE: usize = 64 << 10;
/// How often a trickling link lets something through.
const TRICKLES_PER_SECOND: u64 = 50;

/// Why a connection ends without its sides having ended it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Broken {
    /// A side has reset it. The other is told what flows this way.
    Reset { told: Direction },
    /// It has lost something, and is not to go on with a hole.
    Torn,
    /// The link is no more.
    Dropped,
}

/// Something on the way.
struct Piece {
    read_at: Instant,
    /// Empty where it is the end.
    bytes: Vec<u8>,
    written: usize,
}

/// Passes on what flows one way of one connection.
pub(super) struct Pump<'a> {
    from: ReadHalf<'a>,
    to: WriteHalf<'a>,
    direction: Direction,
    state: &'a State,
    setting: watch::Receiver<Setting>,
    pieces: VecDeque<Piece>,
    in_flight: usize,
    /// Nothing more is to be read.
    ended: bool,
    /// Something was lost.
    torn: bool,
    /// The cut that was counted last.
    held: Option<u64>,
    next_trickle: Instant,
}

impl<'a> Pump<'a> {
    pub(super) fn new(from: ReadHalf<'a>, to: WriteHalf<'a>, direction: Direction, state: &'a State) -> Self {
        Self {
            from,
            to,
            direction,
            state,
            setting: state.setting(direction),
            pieces: VecDeque::new(),
            in_flight: 0,
            ended: false,
            torn: false,
            held: None,
            next_trickle: Instant::now(),
        }
    }

    /// Passes on everything until its end has been passed on, too.
    pub(super) async fn run(mut self) -> Result<(), Broken> {
        loop {
            let Setting { flow, number } = *self.setting.borrow_and_update();
            match flow {
                Flow::Cut => self.hold(number).await?,
                Flow::BlackHole => self.lose().await?,
                _ if self.torn => return Err(Broken::Torn),
                _ => self.pass(flow).await?,
            }
            if self.ended && self.pieces.is_empty() && !self.torn {
                return Ok(());
            }
        }
    }

    /// Waits until the link is changed, and notices whether there is something to keep back.
    async fn hold(&mut self, number: u64) -> Result<(), Broken> {
        if self.held == Some(number) {
            return changed(&mut self.setting).await;
        }
        if self.pieces.is_empty() {
            let mut byte = [0];
            tokio::select! {
                biased;
                changed = changed(&mut self.setting) => return changed,
                // Bytes, an end, or an error: none of them gets through.
                _ = self.from.peek(&mut byte), if !self.ended => {}
            }
        }
        self.held = Some(number);
        self.count(|traffic| traffic.held += 1);
        Ok(())
    }

    /// Takes what comes, and what is on the way, and drops it.
    async fn lose(&mut self) -> Result<(), Broken> {
        for piece in std::mem::take(&mut self.pieces) {
            self.torn = true;
            self.count(|traffic| traffic.lost += (piece.bytes.len() - piece.written) as u64);
        }
        self.in_flight = 0;
        tokio::select! {
            biased;
            changed = changed(&mut self.setting) => return changed,
            _ = self.from.readable(), if !self.ended => {}
        }
        match self.read() {
            Ok(None) => return Ok(()),
            Ok(Some(lost)) => self.count(|traffic| traffic.lost += lost.len() as u64),
            // A reset does not get through either.
            Err(_) => self.ended = true,
        }
        self.torn = true;
        Ok(())
    }

    /// Reads or writes a piece, or notices that the link is changed.
    async fn pass(&mut self, flow: Flow) -> Result<(), Broken> {
        let due = self.pieces.front().map(|piece| self.due(piece, flow));
        let reads = !self.ended && self.in_flight < IN_FLIGHT;
        tokio::select! {
            biased;
            changed = changed(&mut self.setting) => changed,
            () = writable(&self.to, due), if due.is_some() => self.write(flow).await,
            _ = self.from.readable(), if reads => {
                let Some(bytes) = self.read()? else { return Ok(()) };
                if matches!(flow, Flow::Delayed(_)) {
                    self.count(|traffic| traffic.delayed += 1);
                }
                self.in_flight += bytes.len();
                self.pieces.push_back(Piece { read_at: Instant::now(), bytes, written: 0 });
                Ok(())
            }
        }
    }

    fn due(&self, piece: &Piece, flow: Flow) -> Instant {
        match flow {
            Flow::Delayed(delay) => piece.read_at + delay,
            Flow::Trickled { .. } => self.next_trickle,
            Flow::Free | Flow::Cut | Flow::BlackHole => piece.read_at,
        }
    }

    /// What there is to read, empty at the end; `None` where there is nothing yet.
    fn read(&mut self) -> Result<Option<Vec<u8>>, Broken> {
        let mut bytes = vec![0; PIECE];
        match self.from.try_read(&mut bytes) {
            Ok(length) => {
                self.ended = length == 0;
                bytes.truncate(length);
                Ok(Some(bytes))
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(_) => Err(Broken::Reset { told: self.direction }),
        }
    }

    async fn write(&mut self, flow: Flow) -> Result<(), Broken> {
        let Some(piece) = self.pieces.front_mut() else {
            return Ok(());
        };
        let refused = Broken::Reset {
            told: self.direction.back(),
        };
        if piece.bytes.is_empty() {
            self.pieces.pop_front();
            return self.to.shutdown().await.map_err(|_| refused);
        }
        let rest = &piece.bytes[piece.written..];
        let most = match flow {
            Flow::Trickled { bytes_per_second } => (bytes_per_second.get() / TRICKLES_PER_SECOND).max(1),
            _ => u64::MAX,
        };
        let most = usize::try_from(most).unwrap_or(usize::MAX).min(rest.len());
        let written = match self.to.try_write(&rest[..most]) {
            Ok(written) => written,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(_) => return Err(refused),
        };
        piece.written += written;
        if piece.written == piece.bytes.len() {
            self.pieces.pop_front();
        }
        self.in_flight -= written;
        self.count(|traffic| traffic.bytes += written as u64);
        if let Flow::Trickled { bytes_per_second } = flow {
            let pause = Duration::from_secs_f64(written as f64 / bytes_per_second.get() as f64);
            self.next_trickle = Instant::now() + pause;
            self.count(|traffic| traffic.trickled += 1);
        }
        Ok(())
    }

    fn count(&self, change: impl FnOnce(&mut Traffic)) {
        let direction = self.direction;
        self.state
            .count(|counters: &mut Counters| change(counters.way_mut(direction)));
    }
}

/// The link is dropped when nobody can change it any more.
async fn changed(setting: &mut watch::Receiver<Setting>) -> Result<(), Broken> {
    setting.changed().await.map_err(|_| Broken::Dropped)
}

/// Waits until something is due and can be written.
async fn writable(to: &WriteHalf<'_>, due: Option<Instant>) {
    if let Some(due) = due {
        sleep_until(due).await;
    }
    // An error is met by the write that follows.
    let _ = to.writable().await;
}
