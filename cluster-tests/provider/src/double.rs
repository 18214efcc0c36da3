//! The provider double: a dialect, a switchable fault, a request log and a meter.

use std::sync::Mutex;
use std::time::Duration;

use crate::dialect::Dialect;
use crate::fault::Fault;
use crate::front::{Front, RequestHead, ResponseHead, Treatment, operation};
use crate::meter::{Meter, Usage};

/// Makes the server behind a [`Provider`](crate::Provider) respond like a hosted provider.
#[derive(Debug)]
pub struct Double {
    dialect: Dialect,
    /// The current fault and the number of requests it has counted.
    fault: Mutex<Option<(Fault, usize)>>,
    log: Mutex<Vec<String>>,
    meter: Meter,
}

impl Double {
    /// A double without a fault.
    pub fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            fault: Mutex::default(),
            log: Mutex::default(),
            meter: Meter::default(),
        }
    }

    /// Applies `fault` to the following requests, replacing any earlier fault.
    pub fn set_fault(&self, fault: Fault) {
        *self.fault.lock().unwrap() = Some((fault, 0));
    }

    /// Ends the current fault.
    pub fn clear_fault(&self) {
        *self.fault.lock().unwrap() = None;
    }

    /// The operation, path and trace context of each request so far, in order.
    pub fn requests(&self) -> Vec<String> {
        self.log.lock().unwrap().clone()
    }

    /// The traffic so far.
    pub fn usage(&self) -> Usage {
        self.meter.usage()
    }

    fn fault(&self) -> Option<Fault> {
        self.fault.lock().unwrap().map(|(fault, _)| fault)
    }
}

impl Front for Double {
    fn before(&self, request: &RequestHead) -> Treatment {
        let mut line = format!("{} {}", operation(request), request.uri.path());
        if let Some(parent) = request.headers.get("traceparent") {
            line = format!("{line} {parent:?}");
        }
        self.log.lock().unwrap().push(line);
        let mut current = self.fault.lock().unwrap();
        current
            .as_mut()
            .and_then(|(fault, seen)| fault.response(request, seen))
            .or_else(|| self.dialect.response(request))
            .unwrap_or(Treatment::Pass)
    }

    fn after(&self, operation: &str, response: &mut ResponseHead) {
        self.dialect.rewrite_headers(operation, response);
        if let Some(fault) = self.fault() {
            fault.add_headers(response);
        }
    }

    fn idle_timeout(&self) -> Option<Duration> {
        match self.fault()? {
            Fault::IdleTimeout(limit) => Some(limit),
            _ => None,
        }
    }

    fn meter(&self) -> Option<&Meter> {
        Some(&self.meter)
    }
}
