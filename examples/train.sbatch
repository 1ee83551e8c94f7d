#!/bin/sh
# Trains on a Slurm cluster.  With both programs on PATH:
#
#   sbatch examples/train.sbatch examples/fashion-cnn.json [launch options]
#
# The results go to runs/NAME-JOBID.  A requeued or preempted job resumes from there.
# A product or a search works the same way:
#
#   sbatch examples/train.sbatch nearest rows.npy --top 10 -o top.npz
#SBATCH --job-name=gradwire
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
#SBATCH --cpus-per-task=4
#SBATCH --requeue
#SBATCH --open-mode=append

# Some Slurm versions do not pass --cpus-per-task on to srun.
srun --cpus-per-task="$SLURM_CPUS_PER_TASK" \
    gradwire-coordinator launch "$@"
