//! openraft's tokio runtime, with watch channels that wake their receivers in order. tokio wakes them at
//! random, so a seed would not repeat a history.

use std::sync::Arc;
use std::time::Duration;

use openraft::rt::watch::SendError;
use openraft::rt::{AsyncRuntime, RecvError, Watch, WatchReceiver, WatchSender};
use openraft_rt_tokio::{TokioInstant, TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime};
use tokio::sync::{Notify, watch};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Sleep, Timeout, error};

#[derive(Debug)]
pub(super) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: Send + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = TokioInstant;
    type TimeoutError = error::Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = TokioMpsc;
    type Watch = Self;
    type Oneshot = TokioOneshot;
    type Mutex<T: Send + 'static> = TokioMutex<T>;

    fn spawn<T: Future<Output: Send + 'static> + Send + 'static>(task: T) -> JoinHandle<T::Output> {
        TokioRuntime::spawn(task)
    }

    fn sleep(duration: Duration) -> Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: TokioInstant) -> Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: TokioInstant,
        future: F,
    ) -> Timeout<F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Runtime(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

impl Watch for Runtime {
    type Sender<T: Send + Sync> = End<watch::Sender<T>>;
    type Receiver<T: Send + Sync> = End<watch::Receiver<T>>;
    type Ref<'a, T: Send + 'a> = watch::Ref<'a, T>;

    fn channel<T: Send + Sync>(first: T) -> (Self::Sender<T>, Self::Receiver<T>) {
        let (sender, receiver) = watch::channel(first);
        let changed = Arc::default();
        (End(sender, Arc::clone(&changed)), End(receiver, changed))
    }
}

/// One end of a channel, and the signal that its receivers wait for.
#[derive(Clone)]
pub(super) struct End<T>(T, Arc<Notify>);

/// Dropping an end may close the channel, which the receivers must notice. This wakes them just before it closes, but
/// the tests have one thread, so they look only afterwards.
impl<T> Drop for End<T> {
    fn drop(&mut self) {
        self.1.notify_waiters();
    }
}

impl<T: Send + Sync> WatchSender<Runtime, T> for End<watch::Sender<T>> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.0.send(value).map_err(|error| SendError(error.0))?;
        self.1.notify_waiters();
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let is_modified = self.0.send_if_modified(modify);
        if is_modified {
            self.1.notify_waiters();
        }
        is_modified
    }

    fn borrow_watched(&self) -> <Runtime as Watch>::Ref<'_, T> {
        self.0.borrow()
    }

    fn subscribe(&self) -> End<watch::Receiver<T>> {
        End(self.0.subscribe(), Arc::clone(&self.1))
    }
}

impl<T: Send + Sync> WatchReceiver<Runtime, T> for End<watch::Receiver<T>> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        while let Ok(false) = self.0.has_changed() {
            self.1.notified().await;
        }
        self.0.changed().await.map_err(|_| RecvError(()))
    }

    fn borrow_watched(&self) -> <Runtime as Watch>::Ref<'_, T> {
        self.0.borrow()
    }

    fn borrow_and_update(&mut self) -> <Runtime as Watch>::Ref<'_, T> {
        self.0.borrow_and_update()
    }
}
